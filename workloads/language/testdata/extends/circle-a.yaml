extends: circle-b.yaml
