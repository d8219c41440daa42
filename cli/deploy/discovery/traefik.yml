entryPoints:
  web:
    address: ":8000"
providers:
  providersThrottleDuration: 10ms # the default would delay a failover by up to 2 s
  consulCatalog:
    endpoint:
      address: 127.0.0.1:8500
    constraints: Tag(`public`) # without this, every service is exposed
    watch: true
    refreshInterval: 1s # the delay before a failed query is retried
    defaultRule: Host(`{{ .Name }}.localhost`)
global:
  checkNewVersion: false
