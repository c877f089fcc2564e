# When a person publishes the draft of a release, pushes its images to the repository's own registry. Each gets one tag
# for both architectures, such as ghcr.io/OWNER/REPOSITORY/queen:VERSION-pg18.
name: images

on:
  release:
    types: [published]

permissions:
  contents: read
  packages: write

jobs:
  push:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - run: gh release download "$GITHUB_REF_NAME" --pattern 'images-*.tar.gz'
      - run: for file in images-*.tar.gz; do docker load --input "$file"; done
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - run: |
          images=$(docker images --format '{{.Repository}}:{{.Tag}}' | grep '^queen.*-amd64$')
          for image in $images; do
            name=${image%-amd64}
            remote=ghcr.io/${GH_REPO,,}/$name
            pushed=()
            for arch in amd64 arm64; do
              # A release can lack arm64.
              docker image inspect "$name-$arch" >/dev/null || continue
              pushed+=("$remote-$arch")
              docker tag "$name-$arch" "$remote-$arch"
              docker push "$remote-$arch"
            done
            docker buildx imagetools create --tag "$remote" "${pushed[@]}"
          done
