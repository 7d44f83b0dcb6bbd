ARG BASE=node:26-slim
FROM ${BASE}
WORKDIR /app
COPY package.json ./
COPY server.js ./
USER 1000:1000
EXPOSE 8080
CMD ["node", "server.js"]
