services:
  agent:
    image: tools:1
    deploy: { mode: global }
