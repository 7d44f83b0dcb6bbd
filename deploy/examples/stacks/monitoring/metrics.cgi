#!/bin/sh
# This node's load and free memory, and whether the application answers from here, in Prometheus's text format.
labels="{node=\"$NODE\",release=\"$RELEASE\"}"
printf 'Content-Type: text/plain\r\n\r\n'
echo "node_load1$labels $(cut -d' ' -f1 /proc/loadavg)"
echo "node_memory_available_kib$labels $(awk '/^MemAvailable/ {print $2}' /proc/meminfo)"
echo "app_up$labels $(timeout 2 wget -qO /dev/null http://app/ && echo 1 || echo 0)"
