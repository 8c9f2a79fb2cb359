#!/usr/bin/env bash
# Collects in bin/release-files what an archive has beside the programs: documentation, manifests, shell completions and the
# licences of the dependencies.
set -euo pipefail
cd "$(dirname "$0")/.."

out=bin/release-files
rm -rf $out
mkdir -p $out/completions $out/licenses/go

# Git leaves out what the examples have built.
git archive HEAD LICENSE 'README*.md' CHANGELOG.md docs deploy/compose.yaml 'deploy/role*.yaml' deploy/refbroker \
  results/run.schema.json .github/workflows/rmqbench-example.yml | tar -x -C $out

# The archive has no source code, so a link to it becomes the path in the repository.
find $out -name '*.md' | while read -r page; do
  text=$(<"$page")
  while IFS=$'\t' read -r label target; do
    if [ ! -e "$(dirname "$page")/$target" ]; then
      text=${text//"[$label]($target)"/$label (\`${target##*../}\` in the source code)}
    fi
  done < <(grep -oE '\[[^][]+\]\(\.\./[^)#]+\)' "$page" | sed -E $'s/^.(.*)\\]\\((.*).$/\\1\t\\2/')
  printf '%s\n' "$text" >"$page"
done

for program in rmqbench refbroker; do
  for shell in bash zsh fish; do
    go run -trimpath ./cmd/$program completion $shell >$out/completions/$program.$shell
  done
done

# linked_modules prints the path and the directory of each dependency that is in a program.
linked_modules() {
  for system in linux darwin; do
    GOOS=$system go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/...
  done | sort -u
}

# licence_files prints the licences and notices of the module in a directory, including those of code that it has adopted.
licence_files() {
  (cd "$1" && find . -type f) | grep -iE '/(third_party_)?(licen[cs]e|copying|notice|patents)' | grep -vE '\.(go|sh|ya?ml|prototext)$'
}

linked_modules | while read -r module dir; do
  files=$(licence_files "$dir") || { echo "$module has no licence file, so it cannot be released" >&2; exit 1; }

  while read -r file; do
    mkdir -p "$(dirname "$out/licenses/$module/$file")"
    cat "$dir/$file" >"$out/licenses/$module/$file"
  done <<<"$files"
done

# Go's standard library has the same licence as this module of the Go project. Not every installation of Go has the file.
cp $out/licenses/golang.org/x/sys/{LICENSE,PATENTS} $out/licenses/go/
