"""Plays the history of a made-up shop, which has what the day's projects lack, such as deployments."""

import re
import shutil
from pathlib import Path

from gitea import Checkout
from team import Team

FILES = Path(__file__).resolve().with_name("shop")


class Shop:
    def __init__(self, team: Team, checkout: Checkout) -> None:
        self.team = team
        self.checkout = checkout

    def set_up(self) -> None:
        shutil.copytree(FILES, self.checkout.folder, ignore=shutil.ignore_patterns("workflows"), dirs_exist_ok=True)
        shutil.copytree(FILES / "workflows", self.checkout.folder / ".github/workflows")
        repo = self.checkout.name
        self.team.troupe("administrator", "environment", "set", repo, "staging", "--ref=main")
        self.team.troupe("administrator", "environment", "set", repo, "production", "--ref=main", "--reviewer=reviewer")
        self.team.troupe("administrator", "variable", "set", repo, "REGION", "eu-west")
        self.team.troupe("administrator", "secret", "set", repo, "DEPLOY_KEY", given="a-made-up-deploy-key")

    def change(self, settings: dict[str, int]) -> None:
        path = self.checkout.folder / "shop.conf"
        for name, value in settings.items():
            path.write_text(re.sub(rf"(?m)^{name}=.*", f"{name}={value}", path.read_text()))

    def push(self, person: str, message: str, **settings: int) -> dict[str, str]:
        self.checkout.git("switch", "-q", "main")
        self.change(settings)
        self.checkout.push(message, person)
        return self.team.wait_for_event(self.checkout, "push")

    def propose(self, person: str, branch: str, title: str, **settings: int) -> None:
        self.checkout.start_branch(branch)
        self.change(settings)
        self.checkout.push(title, person)
        self.checkout.open_pull(title, person)
        self.team.wait_for_event(self.checkout, "pull_request")

    def review(self, runs: dict[str, str], verb: str, comment: str) -> None:
        self.team.troupe("reviewer", "job", verb, f"{runs['deploy']}/production", "--comment", comment)
        self.team.node.finished(runs["deploy"])

    def play(self) -> None:
        self.review(self.push("developer", "Open the shop"), "approve", "First release")
        flaky = self.push("developer", "Give up sooner on slow payments", payment_seconds=1)
        self.team.wait_for_run(self.team.troupe("developer", "run", "rerun", flaky["ci"], "--failed"))
        self.review(flaky, "approve", "The rerun is green")
        self.push("developer", "Wait longer for payments, and trace the migration", payment_seconds=5, trace=1)
        self.review(self.push("administrator", "Stop tracing the migration", trace=0), "approve", "Tested on staging")

        self.propose("reviewer", "longer-pages", "Show 50 products on a page", page_size=50)
        self.propose("developer", "bigger-discount", "Raise the discount for members", discount_percent=15)
        (self.checkout.folder / "schema.sql").write_text("CREATE TABLE orders (id integer, items jsonb);\n")
        self.propose("developer", "orders-as-json", "Store the items of an order as JSON")

        self.review(self.push("administrator", "Simplify the rounding of taxes", tax_rounding=0), "reject", "The tax test fails")
        self.push("developer", "Keep carts for 30 days", cart_days=30)
        (self.checkout.folder / "README.md").write_text("# Shop\n\nRun the tests with `./test.sh`.\n")
        self.propose("developer", "explain-tests", "Explain how to run the tests")

        self.team.troupe("administrator", "dispatch", self.checkout.name, "import.yml")
        self.team.troupe("developer", "dispatch", self.checkout.name, "recommendations.yml")
