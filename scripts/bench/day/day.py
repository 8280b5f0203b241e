"""Replays a team's day of real pull requests. docs/internals/team-day.md has the method."""

import argparse
import json
import re
import signal
import sys
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

import on_act
import on_troupe
from fill import fill
from languages import LANGUAGES
from prepare import PULLS_IN_A_WORKLOAD, WORKLOADS, Source, prepare
from report import job_times, print_report
from results import Side, load_side
from schedule import Project, load_workload

DAY_SECONDS = 540


class Contender(NamedTuple):
    name: str
    binary: Path
    reuses: bool | None


def parse_source(text: str) -> Source:
    found = re.fullmatch(rf"({'|'.join(LANGUAGES)})=([\w.-]+/[\w.-]+)@([0-9a-f]{{7,}})", text)
    if not found:
        raise argparse.ArgumentTypeError(f"expected LANGUAGE=OWNER/NAME@COMMIT, with one of {', '.join(LANGUAGES)}")
    return Source(*found.groups())


def parse_contender(text: str) -> Contender:
    found = re.fullmatch(r"([\w.-]+)=(.+?)(?:,reuse=(on|off))?", text)
    if not found or not Path(found[2]).is_file():
        raise argparse.ArgumentTypeError(f"expected NAME=BINARY[,reuse=on|off] with a binary that exists, but got {text}")
    return Contender(found[1], Path(found[2]).resolve(), found[3] == "on" if found[3] else None)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("expected at least 1")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="for the prepared files, the results and the logs")
    commands = parser.add_subparsers(dest="command", required=True)
    command = commands.add_parser("prepare", help="build the image and both workloads")
    command.add_argument("--clones", type=Path, required=True, help="has the projects and their actions, as OWNER/NAME")
    command.add_argument("sources", type=parse_source, nargs="+", metavar="LANGUAGE=OWNER/NAME@COMMIT")
    command = commands.add_parser("run", help="replay a workload on each side in turn, and add the results to its name")
    command.add_argument("workload", choices=WORKLOADS)
    command.add_argument("sides", type=parse_contender, nargs="+", metavar="NAME=BINARY[,reuse=on|off]")
    command.add_argument("--turns", type=positive, default=1)
    command.add_argument("--only", choices=list(LANGUAGES), action="append", help="can be repeated")
    command.add_argument("--pulls", type=positive, default=PULLS_IN_A_WORKLOAD, help="only each project's first ones")
    command.add_argument("--busy", action="store_true", help="do not wait for an idle machine")
    pace = command.add_mutually_exclusive_group()
    pace.add_argument("--seconds", type=positive, default=DAY_SECONDS, help="length of the day (default: %(default)s)")
    pace.add_argument("--one-by-one", action="store_true", help="each event waits for the last; there is no nightly run")
    command = commands.add_parser("fill", help="fill a node through a real Gitea, and keep both running until Ctrl-C")
    command.add_argument("workload", choices=WORKLOADS)
    command.add_argument("binary", type=Path, help="that of Troupe")
    command.add_argument("--only", choices=list(LANGUAGES), action="append", help="can be repeated")
    command.add_argument("--pulls", type=positive, default=PULLS_IN_A_WORKLOAD, help="only each project's last ones")
    command = commands.add_parser("act", help="give act the runs of a side, and add the result to the name act-NAME")
    command.add_argument("binary", type=Path, help="that of act")
    command.add_argument("name")
    command = commands.add_parser("report", help="compare two sides; exits with 1 if their results differ")
    command.add_argument("baseline")
    command.add_argument("name")
    command = commands.add_parser("times", help="print the job times of a side's last turn, for the simulated day")
    command.add_argument("name")
    return parser.parse_args()


def result_files(directory: Path, name: str) -> list[Path]:
    return sorted((directory / "results" / name).glob("*.json"), key=lambda path: int(path.stem))


def load_turns(directory: Path, name: str) -> list[Side]:
    files = result_files(directory, name)
    if not files:
        raise SystemExit(f"{directory}/results has no result of {name}")
    return [load_side(path) for path in files]


def folder_of_next_turn(directory: Path, name: str) -> Path:
    last = max((int(path.stem) for path in result_files(directory, name)), default=0)
    return directory / "results" / name / str(last + 1)


def chosen_projects(directory: Path, args: argparse.Namespace) -> list[Project]:
    prepared = {project.language: project for project in load_workload(directory, args.workload)}
    if missing := set(args.only or []) - set(prepared):
        raise SystemExit(f"no project is prepared for {', '.join(missing)}")
    return [one for one in prepared.values() if not args.only or one.language in args.only]


def run_sides(directory: Path, args: argparse.Namespace) -> None:
    projects = [one.with_first_pulls(args.pulls) for one in chosen_projects(directory, args)]
    options = on_troupe.Options(directory, args.workload, None if args.one_by_one else args.seconds, not args.busy)
    for contender in args.sides * args.turns:
        folder = folder_of_next_turn(directory, contender.name)
        side = on_troupe.replay(contender.binary, contender.reuses, projects, folder, options)
        side.description += ", busy machine" if args.busy else ""
        side.save(folder.with_suffix(".json"))
        print(f"saved {folder}.json", flush=True)


def main() -> int:
    args = parse_arguments()
    directory = args.directory.resolve()
    # So that the node and its containers end too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    match args.command:
        case "prepare":
            prepare(directory, args.clones.resolve(), args.sources)
        case "run":
            run_sides(directory, args)
        case "fill":
            projects = [one.with_last_pulls(args.pulls) for one in chosen_projects(directory, args)]
            return 0 if fill(args.binary.resolve(strict=True), projects, directory) else 1
        case "act":
            folder = folder_of_next_turn(directory, f"act-{args.name}")
            side = on_act.replay(args.binary.resolve(), load_turns(directory, args.name)[-1], directory, folder)
            side.save(folder.with_suffix(".json"))
        case "report":
            return 0 if print_report(load_turns(directory, args.baseline), load_turns(directory, args.name)) else 1
        case "times":
            side = load_turns(directory, args.name)[-1]
            print(json.dumps({"cpus": side.cpus, "jobs": job_times(side)}, indent=1))
    return 0


if __name__ == "__main__":
    sys.exit(main())
