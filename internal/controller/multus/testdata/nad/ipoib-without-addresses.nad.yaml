name: ipoib-without-addresses
config: '{"cniVersion":"0.3.1","name":"ipoib-without-addresses","plugins":[{"type":"ipoib","master":"ib0"},{"type":"ifacer","mainPlugin":{"type":"ipoib","master":"ib0"}}]}'
