#!/usr/bin/env bash
# Tests config/providers/aws with the AWS CLI against moto on loopback. No instance boots.
#
#   scripts/dev/test-aws-provider.sh
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-aws-provider
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

on_path aws || install_packages awscli
MOTO=$(scripts/dev/bucket-server.sh moto)
WORK=$(mktemp -d)
# Nothing of this user's account may be used.
unset "${!AWS_@}"
export AWS_ACCESS_KEY_ID=fake AWS_SECRET_ACCESS_KEY=fake AWS_DEFAULT_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true \
    AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null no_proxy=127.0.0.1

PYTHONPATH=$MOTO python3 -u -m moto.server --host 127.0.0.1 --port 0 >"$WORK/moto.log" 2>&1 &
SERVER=$!
trap 'rm -rf "$WORK"; kill "$SERVER"' EXIT
SECONDS=0
until URL=$(grep -s -o -m 1 'http://127.0.0.1:[0-9]*' "$WORK/moto.log"); do
    [[ $SECONDS -lt 120 ]] || die "moto did not start: $(cat "$WORK/moto.log")"
    sleep 0.2
done

ec2() { aws --endpoint-url "$URL" --output text ec2 "$@"; }

# Arguments: ACTION CLUSTER POOL [MACHINE]
provider() {
    TROUPE_CLUSTER=$2 TROUPE_POOL=$3 TROUPE_MACHINE=${4:-} TROUPE_JOIN=token-of-${4:-} \
        config/providers/aws "${TEMPLATE:-worker}" --endpoint-url "$URL" "$1"
}

# Arguments: OUTPUT COMMAND...
expect() {
    local found
    found=$("${@:2}" | sort)
    [[ $found == "$1" ]] || die "'${*:2}' printed '$found' instead of '$1'"
}

image=$(ec2 describe-images --query 'Images[0].ImageId')
ec2 create-launch-template --launch-template-name worker --launch-template-data "ImageId=$image,InstanceType=t3.large" >/dev/null
expect '' provider list ours burst
provider create ours burst burst-1
provider create ours burst burst-2
provider create ours once once-1
provider create theirs burst burst-3
expect $'burst-1\nburst-2' provider list ours burst

id=$(ec2 describe-instances --filters Name=tag:Name,Values=burst-1 --query 'Reservations[].Instances[].InstanceId')
ec2 describe-instance-attribute --instance-id "$id" --attribute userData --query UserData.Value | base64 -d >"$WORK/user-data"
cat >"$WORK/troupe" <<'END'
#!/bin/sh
echo "$TROUPE_JOIN $*"
END
chmod +x "$WORK"/{troupe,user-data}
expect 'token-of-burst-1 join --name burst-1' env PATH="$WORK" "$WORK/user-data"

for machine in burst-1 burst-1 burst-3; do provider delete ours burst "$machine"; done
expect burst-2 provider list ours burst
expect burst-3 provider list theirs burst
if TEMPLATE=missing provider create ours burst burst-4 2>/dev/null; then die "create succeeded without its template"; fi
say passed
