#!/usr/bin/env bash
# Runs a test script on a temporary overlay of ROOT, which stays unmodified. The caller must create
# new namespaces first.
#
# Usage: unshare.sh ROOT SCRIPT FILE
set -euo pipefail
below=$1
script=$2
file=$3

# These mounts are private to the namespace and disappear when its last process exits.
mount -t tmpfs trial /mnt
mkdir /mnt/upper /mnt/work /mnt/root
mount -t overlay trial -o "lowerdir=$below,upperdir=/mnt/upper,workdir=/mnt/work" /mnt/root
root=/mnt/root
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t tmpfs run "$root/run"
mount -t tmpfs tmp "$root/tmp"
cp -r "$file" "$root/tmp/"
cp "$script" "$root/tmp/trial"
ip link set lo up

# Do not inherit the caller's environment.
exec env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 \
  chroot "$root" /bin/bash /tmp/trial "/tmp/$(basename "$file")"
