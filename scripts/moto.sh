#!/usr/bin/env bash
# Installs moto, an AWS mock, into DIRECTORY on first use, and prints the path of its server.
#
# Usage: moto.sh DIRECTORY
set -euo pipefail
home=$1
server=$home/bin/moto_server
if [ ! -f "$home/ready" ]; then
  python3 -c 'import ensurepip, venv' 2>/dev/null || {
    echo "Python 3 with the venv module is required. On Debian: apt-get install python3-venv" >&2
    exit 1
  }
  echo "Installing moto (an AWS mock) in $home." >&2
  python3 -m venv --clear "$home"
  # Install only the EC2 and S3 extras. `moto[server]` covers every service and takes minutes.
  "$home/bin/pip" install --quiet --disable-pip-version-check 'moto[ec2,s3]>=5.1,<6' flask flask-cors >&2 || {
    echo "Failed to install moto. See the pip output above." >&2
    exit 1
  }
  touch "$home/ready"
fi
echo "$server"
