#!/bin/sh
# Scrapes every agent. The name tasks.SERVICE has one address for each task.
printf 'Content-Type: text/plain\r\n\r\n'
for agent in $(nslookup -type=a tasks.agent. | awk '/^Name/ {found = 1} found && /^Address/ {print $2}'); do
  timeout 5 wget -qO- "http://$agent/"
done
