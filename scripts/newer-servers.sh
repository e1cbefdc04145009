#!/usr/bin/env bash
# Runs the tests of bus and leases on newer servers than the machine has: nats-server 2.10 and the latest, Redis 8, Valkey 8.
# They come out of packages of Debian's later suites, into .tmp/servers, and stay there: delete it to have them brought anew.
# Nothing is installed, and no setting of the machine is changed.
set -euo pipefail
cd "$(dirname "$0")/.."
servers=$PWD/.tmp/servers
names=(nats-2.10 nats-latest redis-8 valkey-8)
# Redis and Valkey of a later suite run with the libraries of that suite only.
libraries=(libc6 libstdc++6 libgcc-s1 libssl3t64 libsystemd0 libjemalloc2 liblzf1 libhiredis1.1.0 libcap2 libzstd1 zlib1g
  liblua5.1-0 libatomic1 lua-cjson lua-bitop)

help_yourself() {
  echo "Cannot bring newer servers: $1."
  echo "Put programs called nats-server or redis-server into these folders yourself, then run this again:"
  printf "  $servers/%s\n" "${names[@]}"
  exit 1
}

# unpack SUITE FOLDER PACKAGE...: with lists and a cache of its own, as apt would else change those of the machine.
unpack() {
  local suite=$1 folder=$2 debs; shift 2
  debs=$(mktemp -d -p "$work")
  (cd "$debs" && "${apt[@]}" download "${@/%//$suite}")
  for deb in "$debs"/*.deb; do dpkg -x "$deb" "$folder"; done
}

bring() {
  command -v apt-get >/dev/null && command -v dpkg >/dev/null || help_yourself "there is no apt"
  local mirror keys=/usr/share/keyrings/debian-archive-keyring.gpg
  mirror=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null |
    sed -nE '/^ *#/d; s#.* ([a-z]+://[^ ]+/debian)/?( .*)?$#\1#p' | sort -u | sed -n 1p) || true
  [ -n "$mirror" ] || help_yourself "apt has no mirror of Debian"
  [ -r "$keys" ] || help_yourself "the keys of Debian's archive are missing (package debian-archive-keyring)"
  work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
  mkdir -p "$work"/{sources,lists/partial,cache/archives/partial} "$servers"/{lib,nats-2.10,nats-latest,redis-8,valkey-8}
  for suite in trixie sid; do echo "deb [signed-by=$keys] $mirror $suite main"; done >"$work/sources/later.list"
  apt=(apt-get -qq -o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts="$work/sources" -o Dir::State::Lists="$work/lists"
    -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root)
  "${apt[@]}" update || help_yourself "apt cannot read Debian's later suites"

  unpack trixie "$work/2.10" nats-server
  unpack sid "$work/latest" nats-server
  for version in 2.10 latest; do cp "$work/$version/usr/sbin/nats-server" "$servers/nats-$version/"; done
  unpack trixie "$work/lib" "${libraries[@]}"
  cp -L "$work"/lib/usr/lib/*-linux-gnu/*.so* "$servers/lib/"
  unpack trixie "$work/tools" redis-tools valkey-tools
  for name in redis valkey; do
    # The tool is the server itself, by another name.
    cp "$work/tools/usr/bin/$name-check-rdb" "$servers/$name-8/server"
    cat >"$servers/$name-8/redis-server" <<'END'
#!/bin/sh
here=$(dirname "$(readlink -f "$0")")
exec "$here"/../lib/ld-linux*.so.* --argv0 redis-server --library-path "$here/../lib" "$here/server" "$@"
END
    chmod +x "$servers/$name-8/redis-server"
  done
}

for name in "${names[@]}"; do
  compgen -G "$servers/$name/*-server" >/dev/null || { bring; break; }
done

results=() failed=0
for name in "${names[@]}"; do
  case $name in
    nats-*) program=nats-server tests=(test/real/bus/nats- test/real/drivers/jetstream/) ;;
    *) program=redis-server tests=(test/real/drivers/redis/leases- test/real/lease/token) ;;
  esac
  log=$servers/$name.log
  version=$("$servers/$name/$program" --version | sed 's/ sha=.*//')
  echo "$version: running ${tests[*]}"
  if PATH=$servers/$name:$PATH NO_COLOR=1 npx vitest run --project real "${tests[@]}" >"$log" 2>&1
  then result=passed; else result=FAILED failed=$((failed + 1)); fi
  results+=("$(printf '%-12s %-7s %s (%s)' "$name" "$result" "$(grep -E '^ +Tests ' "$log" | sed 's/^ *Tests *//')" "$log")")
done

printf '\n'; printf '%s\n' "${results[@]}"
if ((failed > 0)); then echo "$failed of ${#names[@]} servers failed"; exit 1; fi
echo "all ${#names[@]} servers passed"
