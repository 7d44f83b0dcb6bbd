FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir /www && head -c 8000000 /dev/zero >/www/large
COPY release /release
RUN cp /release/index.html /www/
