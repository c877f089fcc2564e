#!/bin/bash
# Installs a program that Debian 12 lacks from conda-forge, unless the folder has it already.
#   conda.sh FOLDER PACKAGE=VERSION
set -euo pipefail

folder=$(realpath -m "${1:?usage: conda.sh FOLDER PACKAGE=VERSION}")
package=${2:?usage: conda.sh FOLDER PACKAGE=VERSION}
installed=$folder/.installed-$package
if [ -e "$installed" ]; then exit; fi

command -v micromamba >/dev/null || {
    echo "micromamba is missing: install it, because it fetches $package from conda-forge" >&2
    exit 1
}
micromamba create --yes --quiet --prefix "$folder" --channel conda-forge "$package"
if [[ $package == postgresql=* ]]; then
    # These builds' headers include xlocale.h, which glibc has merged into locale.h.
    echo '#include <locale.h>' >"$("$folder/bin/pg_config" --includedir-server)/xlocale.h"
    # pgrx refuses compiler options that it does not know. These two only optimize. Blanks keep the program's length.
    sed -i 's/-ftree-vectorize/                /g; s/-fno-merge-constants/                    /g' "$folder/bin/pg_config"
fi
touch "$installed"
