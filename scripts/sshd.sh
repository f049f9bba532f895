#!/usr/bin/env bash
# Prints the path of an OpenSSH server for tests. If the machine has none, unpacks Debian's package
# into the target directory, because installing the package would enable `ssh.service`.
set -euo pipefail
CDPATH= cd -P "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin command -v sshd && exit
if ! command -v apt-get >/dev/null; then
  echo "sshd: install the OpenSSH server, then try again. Its service need not run." >&2
  exit 1
fi

mkdir -p "${CARGO_TARGET_DIR:-target}"
directory=$(CDPATH= cd "${CARGO_TARGET_DIR:-target}" && pwd)/sshd
# Concurrent tests share the server; the first one unpacks it. A new system library may need a newer
# server, so a copy that no longer starts is replaced.
exec 9>"$directory.lock"
flock 9
starts() { [[ $("$directory/sshd" -V 2>&1) == *OpenSSH_* ]]; }
if ! starts; then
  echo "Unpacking openssh-server in $directory." >&2
  rm -rf "$directory"
  mkdir -p "$directory"/{apt/archives/partial,apt/lists/partial,root}
  # With its own lists and cache, apt needs no root. It downloads only what the machine lacks.
  apt=(apt-get -qq -o "Dir::Cache=$directory/apt" -o "Dir::Cache::Archives=$directory/apt/archives"
    -o "Dir::State::Lists=$directory/apt/lists" -o Debug::NoLocking=1 -o "APT::Sandbox::User=$(id -un)")
  "${apt[@]}" update >&2
  "${apt[@]}" install --download-only --reinstall --no-install-recommends openssh-server libnss-wrapper >&2
  for package in "$directory"/apt/archives/*.deb; do dpkg-deb --extract "$package" "$directory/root"; done
  rm -rf "$directory/apt"

  cat >"$directory/sshd.new" <<'END'
#!/usr/bin/env bash
here=$(dirname "$0")
libraries=("$here"/root/{usr/,}lib/*-linux-*)
LD_LIBRARY_PATH=$(IFS=:; echo "${libraries[*]}")
export LD_LIBRARY_PATH LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD=$here/passwd NSS_WRAPPER_GROUP=/etc/group
# Since OpenSSH 9.8, the server consists of several programs.
options=()
for part in session auth; do
  program=$here/root/usr/lib/openssh/sshd-$part
  [ ! -e "$program" ] || options+=(-o "Sshd${part}Path=$program")
done
exec "$here/root/usr/sbin/sshd" "${options[@]}" "$@"
END
  # As root, the server needs the user that its package would have added.
  { getent passwd "$(id -u)" || true; echo 'sshd:x:65534:65534::/run/sshd:/usr/sbin/nologin'; } >"$directory/passwd"
  chmod +x "$directory/sshd.new"
  mv "$directory/sshd.new" "$directory/sshd"
  starts || { echo "sshd: the unpacked server does not start: $("$directory/sshd" -V 2>&1)" >&2; exit 1; }
fi
echo "$directory/sshd"
