#!/bin/bash
# Stops the sidecar and the PostgreSQL cluster that `make up` started for this checkout.
set -euo pipefail
source "$(dirname "$0")/cluster.sh"
source "$(dirname "$0")/sidecar.sh"
source "$(dirname "$0")/up-folder.sh"

if [ -n "$(sidecar_pid "$folder")" ]; then
    stop_sidecar "$folder"
    echo "stopped the sidecar"
fi
if is_up "$folder"; then
    stop_cluster "$folder"
    echo "stopped PostgreSQL; its data is still in $folder"
else
    echo "PostgreSQL is not running"
fi
