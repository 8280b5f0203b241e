"""Follows docs/guides/identity-provider.md, with and without mistakes. scripts/dev/test-sign-in.sh runs this."""

import json
import os
import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from browser import Browser, Page
from harness.processes import Failure, until
from harness.sandbox import Sandbox
from provider import ISSUER, PASSWORD, SECRET, Provider


class SignIn(unittest.TestCase):
    def setUp(self) -> None:
        self.node = self.enterContext(Sandbox(Path(os.environ["TROUPE_BIN"]), Path(self.id()[-40:])))
        self.node.settings["http.role_renewal_seconds"] = 1
        self.node.create()
        self.url = self.node.url
        self.provider = Provider(f"{self.url}/login/sso/callback")
        self.addCleanup(self.provider.stop)

    def connect(self, options: str = "--scope offline_access", secret: str = SECRET, issuer: str = ISSUER) -> None:
        (self.node.folder / "secret").write_text(f"{secret}\n")
        client = "--client-id troupe --client-secret-file secret"
        self.node.cli(f"connection add sso --kind oidc --url {issuer} {client} --group staff {options}")

    def try_sign_in(self, name: str) -> Page:
        self.browser = Browser()
        page = self.browser.open(f"{self.url}/login/sso?next=/account")
        if "password" in page.fields:
            page = self.browser.submit(page, user=name, password=PASSWORD)
        if page.url.startswith(ISSUER) and "confirm" in page.fields:
            page = self.browser.submit(page, confirm=page.fields["confirm"].removeprefix("-"))
        return page

    def sign_in(self, name: str) -> None:
        page = self.try_sign_in(name)
        self.assertEqual((page.url, page.status), (f"{self.url}/account", 200), page.text)
        self.assertIn(name, page.text)

    def is_administrator(self) -> bool:
        page = self.browser.open(f"{self.url}/connections")
        self.assertIn((page.url, page.status), [(f"{self.url}/connections", status) for status in (200, 403)])
        return page.status == 200

    def wait_for_sign_out(self) -> None:
        def is_signed_out() -> bool:
            page = self.browser.open(f"{self.url}/account")
            self.assertLess(page.status, 500, page.text)
            return page.url.startswith(f"{self.url}/sign-in")

        until("the person is asked to sign in", is_signed_out)

    def assert_signed_in(self) -> None:
        page = self.browser.open(f"{self.url}/account")
        self.assertEqual((page.url, page.status), (f"{self.url}/account", 200), page.text)

    def renewal(self) -> dict[str, object]:
        tasks = json.loads(self.node.try_cli("health --json").stdout)["tasks"]
        return next((task for task in tasks if task["name"] == "role_renewal"), {})

    def wait_for_failed_renewal(self, reason: str) -> None:
        def has_failed() -> bool:
            self.assert_signed_in()
            return reason in str(self.renewal())

        until("a renewal has failed", has_failed)
        self.assert_signed_in()

    def test_groups_decide_who_enters_and_with_which_role(self) -> None:
        self.provider.start()
        self.connect()
        self.node.cli("connection check sso")
        self.node.cli("role add administrator", "group:Build Admins")
        self.sign_in("ada")
        self.assertTrue(self.is_administrator())
        # A single group comes as a string instead of a list.
        self.sign_in("bob")
        self.assertFalse(self.is_administrator())
        self.assertEqual(self.try_sign_in("eve").status, 403)
        self.assertIn("these came: guests", self.node.cli("audit --json"))

    def test_role_and_access_end_with_the_group_and_the_account(self) -> None:
        self.provider.start(RefreshTokenRotation=1)
        self.connect()
        self.node.cli("role add administrator", "group:Build Admins")
        self.sign_in("ada")
        self.assertTrue(self.is_administrator())
        self.provider.sql("UPDATE people SET teams = 'staff'")
        until("the role ends", lambda: not self.is_administrator())
        self.provider.sql("DELETE FROM people")
        self.wait_for_sign_out()

    def test_removed_person_stays_until_the_access_token_expires(self) -> None:
        self.provider.start(AccessTokenExpiration=3600)
        self.connect()
        self.sign_in("ada")
        self.provider.sql("DELETE FROM people")
        earlier = self.renewal().get("last_success_at")

        def is_renewed() -> bool:
            self.assert_signed_in()
            return self.renewal().get("last_success_at") != earlier

        until("the roles are renewed", is_renewed)
        self.node.cli("person remove ada")
        self.wait_for_sign_out()

    def test_expired_refresh_token_leads_to_a_new_sign_in(self) -> None:
        self.provider.start()
        self.connect()
        self.sign_in("ada")
        self.provider.end_sessions()
        self.wait_for_sign_out()
        self.sign_in("ada")

    def test_session_without_a_refresh_token_ends_with_the_providers(self) -> None:
        self.provider.start(AllowOffline=0, AccessTokenExpiration=3600)
        self.connect("")
        self.sign_in("ada")
        self.provider.end_sessions()
        self.wait_for_sign_out()

    def test_outage_and_new_signing_key_lock_nobody_out(self) -> None:
        self.provider.start()
        self.connect()
        self.sign_in("ada")
        self.provider.stop()
        self.wait_for_failed_renewal("cannot reach")
        self.provider.replace_key()
        self.provider.start()
        self.sign_in("bob")

    def test_changed_client_secret_signs_nobody_out(self) -> None:
        self.provider.start()
        self.connect()
        self.sign_in("ada")
        self.provider.start(ClientSecret="another")
        self.wait_for_failed_renewal("invalid_client")

    def test_secret_in_base64_is_accepted(self) -> None:
        secret = "c2Vj+cmV0/IG9m=="
        self.provider.start(ClientSecret=secret)
        self.connect(secret=secret)
        self.sign_in("ada")

    def test_wrong_secret_and_wrong_issuer_are_refused_at_once(self) -> None:
        self.provider.start()
        with self.assertRaisesRegex(Failure, "refused the client id, secret"):
            self.connect(secret="wrong+secret")
        with self.assertRaisesRegex(Failure, "without an OpenID configuration"):
            self.connect(issuer=f"{ISSUER}/oauth2")

    def test_address_of_the_discovery_document_is_refused_with_the_issuer(self) -> None:
        self.provider.start()
        with self.assertRaisesRegex(Failure, f"its issuer is {ISSUER}"):
            self.connect(issuer=f"{ISSUER}/.well-known/openid-configuration")

    def test_audit_log_shows_the_claim_that_has_the_groups(self) -> None:
        self.provider.claims["memberOf"] = self.provider.claims.pop("groups")
        self.provider.start()
        self.connect()
        self.assertEqual(self.try_sign_in("ada").status, 403)
        self.assertRegex(self.node.cli("audit --json"), "no groups came; the claims were .*memberOf")
        self.node.cli("connection add sso --groups-claim memberOf")
        self.sign_in("ada")

    def test_wrong_redirect_url_stops_at_the_provider(self) -> None:
        self.provider.start(RedirectUris=self.url)
        self.connect()
        self.assertTrue(self.try_sign_in("ada").url.startswith(ISSUER))
        self.assertIn(f"{self.url}/login/sso/callback not allowed", Path("provider.log").read_text())

    def test_token_signed_with_the_secret_names_the_remedy(self) -> None:
        self.provider.start(IDTokenSignAlg="HS512")
        self.connect()
        self.assertRegex(self.try_sign_in("ada").text, "HS512.*choose RS256")

    def test_signed_userinfo_names_the_remedy(self) -> None:
        self.provider.start(UserInfoSignAlg="RS256")
        self.connect()
        self.assertIn("to plain JSON", self.try_sign_in("ada").text)

    def test_client_that_must_send_its_secret_in_the_form_signs_in(self) -> None:
        self.provider.start(AuthMethod="client_secret_post")
        self.connect()
        self.sign_in("ada")


if __name__ == "__main__":
    unittest.main()
