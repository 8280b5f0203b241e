"""LemonLDAP::NG with the settings of its package, people in SQLite, and one client."""

import json
import shutil
import socket
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from harness.processes import until

ROOT = Path("provider").resolve()
DATA = ROOT / "var/lib/lemonldap-ng"
# Another host than the node's, so that they share no cookies.
HOST = "127.0.0.2"
PORT = 8080
ISSUER = f"http://{HOST}:{PORT}"
SECRET = "secret-of-the-tests"
PASSWORD = "password-of-the-tests"
PEOPLE = {"ada": "staff; Build Admins", "bob": "staff", "eve": "guests"}
PORTAL = "use Lemonldap::NG::Portal::Main; Lemonldap::NG::Portal::Main->run({logger => 'Lemonldap::NG::Common::Logger::Std'})"
USER_DATABASE = {
    "authentication": "DBI",
    "passwordDB": "Null",
    "registerDB": "Null",
    "dbiAuthChain": "dbi:SQLite:dbname=/var/lib/lemonldap-ng/people.db",
    "dbiAuthTable": "people",
    "dbiAuthLoginCol": "uid",
    "dbiAuthPasswordCol": "password",
    "dbiExportedVars": {"uid": "uid", "teams": "teams"},
}


class Provider:
    def __init__(self, redirect_url: str) -> None:
        self.process: subprocess.Popen[bytes] | None = None
        self.claims = {"preferred_username": "uid", "groups": "teams"}
        # As docs/guides/identity-provider.md says, but every access token is due for a refresh at once.
        self.client: dict[str, object] = {
            "ClientID": "troupe",
            "ClientSecret": SECRET,
            "RedirectUris": redirect_url,
            "IDTokenSignAlg": "RS256",
            "RequirePKCE": 1,
            "AllowOffline": 1,
            "AccessTokenExpiration": 60,
        }
        self.replace_key()
        self.end_sessions()
        self.sql("DROP TABLE IF EXISTS people")
        self.sql("CREATE TABLE people (uid, password, teams)")
        for name, teams in PEOPLE.items():
            self.sql("INSERT INTO people VALUES (?, ?, ?)", name, PASSWORD, teams)

    def sql(self, statement: str, *values: str) -> None:
        with closing(sqlite3.connect(DATA / "people.db", isolation_level=None)) as database:
            database.execute(statement, values)

    def replace_key(self) -> None:
        private = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
        public = subprocess.check_output(["openssl", "pkey", "-pubout"], input=private, text=True)
        self.key = {
            "oidcServicePrivateKeySig": private,
            "oidcServicePublicKeySig": public,
            "oidcServiceKeyIdSig": public.splitlines()[2][:16],
        }

    def end_sessions(self) -> None:
        """Deletes all sessions, tokens and consents, as their expiry or an administrator does."""
        for path in DATA.glob("*sessions/*"):
            if path.is_file():
                path.unlink()

    def write_settings(self) -> None:
        settings = json.loads((DATA / "conf/lmConf-1.json").read_text()) | USER_DATABASE | self.key
        options = {f"oidcRPMetaDataOptions{name}": value for name, value in self.client.items()}
        settings |= {
            "cfgNum": 2,
            "portal": f"{ISSUER}/",
            "domain": "",
            "key": SECRET,
            "localSessionStorage": "",
            "tokenUseGlobalStorage": 1,
            "captcha_mail_enabled": 0,
            "captcha_register_enabled": 0,
            "issuerDBOpenIDConnectActivation": 1,
            "oidcRPMetaDataOptions": {"troupe": options},
            "oidcRPMetaDataExportedVars": {"troupe": self.claims},
        }
        (DATA / "conf/lmConf-2.json").write_text(json.dumps(settings))
        for cache in (ROOT / "var/cache/lemonldap-ng").iterdir():
            shutil.rmtree(cache)

    def start(self, **options: object) -> None:
        """Starts or restarts the portal, with changed options of the client."""
        self.stop()
        self.client |= options
        self.write_settings()
        command = ["chroot", "--userspec=www-data:www-data", str(ROOT), "plackup", "--env=deployment"]
        with Path("provider.log").open("ab") as log:
            self.process = subprocess.Popen([*command, f"--listen={HOST}:{PORT}", "-e", PORTAL], stderr=log)
        until("the provider listens", self.is_listening)

    def is_listening(self) -> bool:
        if self.process is None or self.process.poll() is not None:
            raise RuntimeError(f"the provider has ended:\n{Path('provider.log').read_text()[-2000:]}")
        with socket.socket() as probe:
            return probe.connect_ex((HOST, PORT)) == 0

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
