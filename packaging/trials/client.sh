# Runs the tutorial with the client's tarball, against members of the full binary.
set -euo pipefail
tar -C /usr/local --strip-components=1 -xzf "$1"/anneal-client-*.tar.gz
tar -C /opt --strip-components=1 -xzf "$1"/anneal-[0-9]*-"$(uname -m)".tar.gz
[[ $(anneal version) == *'(client)' ]]
notices=/usr/local/share/doc/anneal/THIRD-PARTY-NOTICES.txt
grep -q '^rustls ' $notices
if grep '^RocksDB ' $notices; then exit 1; fi
bash "$1/tutorial.sh" /opt/bin/anneal
