#!/bin/sh
# Install a Windows CPython with stopgrad and its test tools into the folder $1, for Wine on x86-64 Linux.
# `make test-wine` calls this. The package is editable, so a change of the source needs no new installation.
set -eu
[ $# -eq 1 ] || { echo "usage: $0 FOLDER" >&2; exit 2; }
for program in wine micromamba x86_64-w64-mingw32-ld; do
    command -v $program > /dev/null || {
        echo "$program is missing; CONTRIBUTING.md says what the tests under Wine need" >&2
        exit 2
    }
done
project=$(cd "$(dirname "$0")/../.." && pwd)
mkdir -p "$1"
folder=$(cd "$1" && pwd)
windows() { "$project/tests/wine/run.sh" "$folder" "$@"; }

echo "Installing Python for Windows ..."
if [ ! -e "$folder/python/python.exe" ]; then
    micromamba create --yes --quiet --platform win-64 --root-prefix "$folder/mamba" --prefix "$folder/python" \
        --override-channels --channel conda-forge python=3.11 ucrt vc14_runtime
fi
# On Linux, micromamba puts pip into lib/, which Wine would confuse with the standard library in Lib/.
rm -rf "$folder/python/lib"
windows winecfg -v win10
windows "$folder/python/python.exe" -m venv "Z:$folder/venv"

# Packages written in Rust get random numbers from a library that Wine 8 lacks.
# This one has no code: it forwards their one call to an older function that does the same.
library=$folder/wine/drive_c/windows/system32/bcryptprimitives.dll
if [ ! -e "$library" ]; then
    printf 'EXPORTS\nProcessPrng = advapi32.SystemFunction036\n' > "$folder/random.def"
    x86_64-w64-mingw32-as -o "$folder/empty.o" /dev/null
    x86_64-w64-mingw32-ld --shared --entry 0 -o "$library" "$folder/empty.o" "$folder/random.def"
fi

# Unlike pip, uv can choose the dependencies for another system than the one it runs on.
echo "Installing the packages (some gigabytes) ..."
"${PYTHON:-python3}" -m venv "$folder/uv"
"$folder/uv/bin/pip" install --quiet --disable-pip-version-check uv
"$folder/uv/bin/uv" pip install --quiet --python "$folder/uv/bin/python" \
    --python-platform windows --python-version 3.11 --target "$folder/venv/Lib/site-packages" \
    --constraint "$project/constraints.txt" --requirement "$project/pyproject.toml" --extra all --extra dev \
    hatchling editables
# Only the pip of Windows writes stopgrad.exe.
windows python -m pip --isolated install --quiet --no-index --no-deps --no-build-isolation --editable "Z:$project"
