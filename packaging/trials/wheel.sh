# Installs the wheel in a new virtual environment, and runs the tutorial and a flow.
set -euo pipefail
python3 -m venv /opt/venv
/opt/venv/bin/pip install --quiet --no-compile --no-index --find-links "$1/wheels" "$1"/*.whl
grep -q '^RocksDB ' /opt/venv/lib/*/site-packages/anneal_iac-*.dist-info/licenses/THIRD-PARTY-NOTICES.txt
grep -q '"RocksDB"' /opt/venv/lib/*/site-packages/anneal_iac-*.dist-info/sboms/anneal.cdx.json
PATH=/opt/venv/bin:$PATH bash "$1/tutorial.sh"

cd /root
cat >answer.py <<END
import anneal

@anneal.step
def double(number: int) -> int:
    return 2 * number

with anneal.flow("answer") as flow:
    result = double(double(21))
print(flow.wait()[result])
END
[ "$(/opt/venv/bin/python answer.py)" = 84 ]
