# All four services; the bases can be others: see README.md.
services:
  rust:
    build:
      context: rust
      args: { BUILD: "${RUST_BUILD:-rust:1-slim-bookworm}", RUN: "${RUST_RUN:-debian:12-slim}" }
    ports: ["8081:8080"]
  go:
    build:
      context: go
      args: { BUILD: "${GO_BUILD:-golang:1}" }
    ports: ["8082:8080"]
  python:
    build:
      context: python
      args: { BASE: "${PYTHON_BASE:-python:3-slim}" }
    ports: ["8083:8080"]
  node:
    build:
      context: node
      args: { BASE: "${NODE_BASE:-node:26-slim}" }
    ports: ["8084:8080"]
