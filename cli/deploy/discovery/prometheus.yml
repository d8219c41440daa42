scrape_configs:
  - job_name: over-http-sd
    http_sd_configs:
      - url: http://127.0.0.1:8380/v1/prometheus/targets?service=web
        refresh_interval: 5s
        authorization:
          type: Bearer
          credentials_file: read.token # a copy of the agent's token, next to this file
    relabel_configs:
      - { source_labels: [__meta_ifrit_node], target_label: node }

  - job_name: over-consul # an alternative to the job above
    consul_sd_configs:
      - server: 127.0.0.1:8500
        services: [web]
        refresh_interval: 1s
