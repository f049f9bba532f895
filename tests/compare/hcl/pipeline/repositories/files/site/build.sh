set -eu
out=$1
mkdir -p "$out"
cp src/* "$out"
