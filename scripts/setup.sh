#!/usr/bin/env bash
# Checks for the programs that the build needs. Arguments name extra Debian packages for tests or
# checks. Where apt is available, installs what is missing, which needs root or sudo. Elsewhere,
# lists what is missing. With the single argument --client, checks only what the client needs.
# With --node, checks only for Node.js, which building and testing do not need.
set -euo pipefail

has() {
  local name
  for name in "$@"; do PATH=$PATH:/usr/sbin command -v "$name" >/dev/null && return; done
  return 1
}

# bindgen needs the library, and Clang's own headers.
has_libclang() {
  local roots=(/usr/lib* /usr/local/lib*)
  [ -n "${LIBCLANG_PATH:-}" ] || {
    [ -n "$(find "${roots[@]}" -maxdepth 3 -name 'libclang*.so*' ! -name 'libclang-cpp*' -print -quit 2>/dev/null)" ] &&
      [ -n "$(find "${roots[@]}" -maxdepth 6 -path '*/clang/*/include/stdbool.h' -print -quit 2>/dev/null)" ]
  }
}

# Usage: probe PACKAGE. Succeeds if the package's software is present, however it was installed.
# Sets `description` to a name that is meaningful on any distribution.
probe() {
  case $1 in
    g++) description="a C++20 compiler (c++)" && has "${CXX:-c++}" ${CXX:-} ;;
    libclang-dev) description="libclang and its headers" && has_libclang ;;
    xz-utils) description=xz && has xz ;;
    chromium) description=Chromium && has chromium chromium-browser ;;
    chromium-driver) description=chromedriver && has chromedriver ;;
    openssh-client) description="the OpenSSH client (ssh-keygen and scp)" && has ssh-keygen && has scp ;;
    protobuf-compiler) description=protoc && has protoc ;;
    procps) description="procps (pgrep)" && has pgrep ;;
    iproute2) description="iproute2 (ip)" && has ip ;;
    python3-venv) description="Python 3 with the venv module" && python3 -c 'import ensurepip' 2>/dev/null ;;
    python3) description="Python 3.11 or newer" && python3 -c 'import tomllib' 2>/dev/null ;;
    *) description=$1 && has "$1" ;;
  esac
}

find_missing() {
  local package description
  missing=() descriptions=()
  for package in "$@"; do
    probe "$package" || missing+=("$package") descriptions+=("$description")
  done
}

report_missing() {
  {
    echo "setup: install the following, then try again:"
    printf '  %s\n' "${descriptions[@]}"
    echo "On Debian: apt-get install ${missing[*]}"
  } >&2
  exit 1
}

# Debian's Node.js is too old, so apt cannot help.
if [ "$*" = --node ]; then
  version=$(node --version 2>/dev/null) || version=
  if [[ $version =~ ^v([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 26 ] && has npm; then exit 0; fi
  echo "setup: install Node.js 26 or newer, with npm, from https://nodejs.org${version:+ (found $version)}" >&2
  exit 1
fi

has "${CARGO:-cargo}" || { echo "setup: cargo was not found; install Rust 1.100 or newer first" >&2; exit 1; }
has cc || { echo "setup: no C compiler was found; install gcc first" >&2; exit 1; }
[ "$*" != --client ] || exit 0

find_missing g++ libclang-dev "$@"
if [ ${#missing[@]} -gt 0 ]; then
  has apt-get || report_missing
  if [ "$(id -u)" = 0 ]; then sudo=(); elif sudo -n true 2>/dev/null; then sudo=(sudo); else report_missing; fi
  echo "setup: installing ${missing[*]}" >&2
  apt=("${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -qq)
  # Chromium needs a session bus. Unless the machine has one, apt would choose the package that
  # brings systemd and the system's D-Bus service.
  if [[ " ${missing[*]}" == *" chromium"* ]] && ! has dbus-daemon; then missing+=(dbus-x11); fi
  # Derivatives of Debian may name a package differently. The next check reports what remains.
  { "${apt[@]}" update && "${apt[@]}" install -y --no-install-recommends "${missing[@]}"; } >&2 || true
  find_missing g++ libclang-dev "$@"
  [ ${#missing[@]} = 0 ] || report_missing
fi

if ! ${CXX:-c++} -std=c++20 -fsyntax-only -x c++ - <<<'#include <version>
static_assert(__cpp_using_enum);' 2>/dev/null; then
  echo "setup: ${CXX:-c++} cannot compile RocksDB, which needs C++20. Install GCC 11 or newer, and set CXX to it." >&2
  exit 1
fi
