# Builds the image for each pull request, and publishes it under each release's tag.
name: image
on:
  pull_request:
  push:
    tags: ["v*"]
permissions:
  contents: read
  packages: write
jobs:
  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0} # the version comes from the tags
      - uses: docker/setup-buildx-action@v3
      - if: github.ref_type == 'tag'
        uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - env:
          PUSH: ${{ github.ref_type == 'tag' }}
        run: |
          docker buildx build -f deploy/Dockerfile --platform linux/amd64,linux/arm64 --output "type=image,push=$PUSH" \
            --tag "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME//[\/+]/-}" .
      - name: The image of refbroker dev becomes healthy
        run: docker compose -f deploy/compose.yaml up --build --wait
      - name: The image with Java runs both clients without a network, on a read-only root
        run: |
          docker buildx build -f deploy/Dockerfile --target java --load --tag rmqbench-java .
          for protocol in remoting grpc; do
            docker run --rm --read-only --tmpfs /tmp:exec --network none rmqbench-java run smoke.yaml --driver client-java \
              --profile go-proxy --set "protocol=$protocol" --set limits.lateness=5s
          done
