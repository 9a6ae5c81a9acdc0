name: bridge
config: '{"cniVersion":"0.3.1","name":"bridge","allowPersistentIPs":true,"plugins":[{"type":"bridge","bridge":"br0","vlan":120,"mtu":9000,"preserveDefaultVlan":false,"disableContainerInterface":true},{"type":"holdfast-quiet","ipam":{"type":"spiderpool","default_ipv4_ippool":["machines"]},"capabilities":{"mac":true}}]}'
