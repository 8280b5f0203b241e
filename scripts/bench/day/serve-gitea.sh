#!/usr/bin/env bash
# Runs a new Gitea on loopback until it gets SIGTERM. Its data goes into the working directory. Arguments: PORT
set -euo pipefail

ROOT=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")
readonly ROOT PROGRAM=serve-gitea
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea.sh
source "$ROOT/scripts/lib/gitea.sh"

FORGE=http://127.0.0.1:$1
cat >app.ini <<END
RUN_USER = nobody
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = $1
ROOT_URL = $FORGE
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = loopback
[actions]
ENABLED = false
[cron.update_checker]
ENABLED = false
END
install_gitea
trap 'jobs -p | xargs -r kill; wait' EXIT
run_gitea
wait
