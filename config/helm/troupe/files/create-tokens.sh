#!/bin/sh
# Sets the pool, and writes a patch that puts new tokens into their Secret. Arguments: options of `troupe pool set`
set -eu

# The Job's deadline limits this wait.
until wget -q -O /dev/null "http://${TROUPE_ADDR#https://}/readyz"; do sleep 2; done
troupe pool set "$POOL" "$@"

worker=$(troupe token create "workers of $POOL" --right worker --pool "$POOL" --reusable --expires-in 90d)
tokens="\"$WORKER_KEY\": \"$worker\""
if [ "$AUTOSCALER" = keda ]; then
    reader=$(troupe token create "KEDA for $POOL" --right read --expires-in 90d)
    tokens="$tokens, \"keda\": \"$reader\""
fi
echo "{\"data\": null, \"stringData\": {$tokens}}" >/tmp/patch.json
