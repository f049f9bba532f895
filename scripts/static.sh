#!/usr/bin/env bash
# Builds `anneal` for distribution and prints its path. A Linux binary is statically linked; macOS
# allows only dynamic links to its system libraries. The full binary shares all but the final
# compilation step with `make build`.
#
# Usage: static.sh [client]
set -euo pipefail
cd "$(dirname "$0")/.."
directory=${CARGO_TARGET_DIR:-$PWD/target}/static
mkdir -p "$directory/libraries"
directory=$(cd "$directory" && pwd)

build=("${CARGO:-cargo}" rustc --release --locked -p anneal --bin anneal --message-format json-render-diagnostics)
case ${1:-} in
  '') binary=$directory/anneal ;;
  client) binary=$directory/anneal-client build+=(--no-default-features --features client) ;;
  *) echo 'usage: static.sh [client]' >&2; exit 2 ;;
esac

if [ "$(uname -s)" = Linux ]; then
  # Cargo tracks neither the object file nor glibc, but links again when the file's name changes.
  nss=$directory/nss-$(cat packaging/nss.c "$("${CC:-cc}" -print-file-name=libc.a)" | cksum | cut -d' ' -f1).o
  "${CC:-cc}" -O2 -c -o "$nss" packaging/nss.c
  build+=(-- -C target-feature=+crt-static -C relocation-model=static -C "link-arg=$nss")
fi
if [ $# = 0 ]; then
  library=$(${CXX:-c++} -print-file-name=libstdc++.a)
  # `-print-file-name` prints the bare name if the library is not found.
  [ -e "$library" ] || { echo "static: $library is missing: on Debian, apt-get install g++" >&2; exit 1; }
  # The linker uses the first match on its search path, so add a directory with only the static
  # library.
  ln -sf "$library" "$directory/libraries/"
  build+=(-L "native=$directory/libraries")
fi
# jemalloc aborts if the kernel's pages are larger than it was built for. ARM kernels use up to
# 64 KiB.
[ "$(uname -m)" != aarch64 ] || export JEMALLOC_SYS_WITH_LG_PAGE=16

built=$("${build[@]}" | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
# Cargo writes every variant of the binary to the same path, where a client must not stay.
install -m 755 "$built" "$binary"
[ $# = 0 ] || rm "$built"
echo "$binary"
