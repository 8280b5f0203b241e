#!/bin/sh
# Makes the sshd of troupe/wine:local act like that of Windows: cmd gets each command, in the user's profile.
set -e
cat >/login <<'END'
#!/bin/sh
export LANG=C.UTF-8 WINEDEBUG=-all POWERSHELL_TELEMETRY_OPTOUT=1 POWERSHELL_UPDATECHECK=Off
export WINEPATH='C:\tools\pwsh\powershell;C:\tools\python;C:\tools\node'
cd ~/.wine/drive_c/users/root
case $SSH_ORIGINAL_COMMAND in */sftp-server*) exec $SSH_ORIGINAL_COMMAND ;; esac
# Wine passes its own stderr on even to a detached process, for which sshd would wait.
errors=$(mktemp)
wine cmd /c "$SSH_ORIGINAL_COMMAND" 2>"$errors"
status=$?
cat "$errors" >&2
rm "$errors"
exit $status
END
chmod +x /login
printf '%s\n' 'ForceCommand /login' 'AuthorizedKeysFile .ssh/authorized_keys .wine/drive_c/users/%u/.ssh/authorized_keys' \
    >>/etc/ssh/sshd_config
# Wine's services must not be children of a login either.
wineserver --persistent
SSH_ORIGINAL_COMMAND='exit' /login >/dev/null 2>&1 </dev/null
