# syntax=docker/dockerfile:1
ARG BUILD=golang:1
ARG RUN=scratch

FROM ${BUILD} AS build
WORKDIR /src
COPY go.mod *.go ./
RUN --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 go build -trimpath -o /hello .

# The program needs nothing else.
FROM ${RUN}
COPY --from=build /hello /hello
USER 1000:1000
EXPOSE 8080
HEALTHCHECK --interval=5s --start-period=2s CMD ["/hello", "health"]
ENTRYPOINT ["/hello"]
