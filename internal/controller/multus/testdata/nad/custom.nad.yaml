name: custom
config: '{ "cniVersion": "1.0.0", "name": "x", "plugins": [ {"type": "bridge"} ] }'
