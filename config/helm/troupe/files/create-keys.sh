#!/bin/sh
# Writes the object that kubectl then creates: a Secret with new keys, unless that Secret exists.
set -eu

if [ -e /etc/troupe/keys/ca.pem ]; then
    # kubectl fails without an object. Kubernetes answers this one, and stores nothing.
    echo '{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}' >/tmp/object.yaml
    exit
fi

mkdir /tmp/keys
cd /tmp/keys
troupe ca init --dir . >/dev/null
head -c 32 /dev/urandom | base64 >secrets.key
# The token ends with a part of the CA's fingerprint, so that the command line trusts the cluster.
mark=$(sed '/^-----/d' ca.pem | base64 -d | sha256sum | cut -c 1-32)
printf 'troupe_%s%s' "$(head -c 32 /dev/urandom | sha256sum | cut -c 1-32)" "$mark" >admin-token

{
    printf 'apiVersion: v1\nkind: Secret\nmetadata: { name: "%s" }\ndata:\n' "$SECRET"
    for file in ca.pem ca-key.pem secrets.key admin-token; do
        printf '  %s: %s\n' "$file" "$(base64 -w 0 "$file")"
    done
} >/tmp/object.yaml
