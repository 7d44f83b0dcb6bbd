FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY --chmod=755 app /bin/
ARG RELEASE
ENV RELEASE=$RELEASE
RUN mkdir /www /tmp && echo "$RELEASE" >/www/index.html
CMD ["app", "idle"]
