extends: chain-5.yaml
