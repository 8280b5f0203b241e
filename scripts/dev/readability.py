#!/usr/bin/env python3
"""Draws identifiers, comments and behaviours from the product, for somebody who has not seen the code to judge.

    scripts/dev/readability.py SEED

An identifier or comment fails if it needs a second reading. A behaviour is the name of a test, and fails if the reader
cannot find the code for it.
"""

import random
import re
import sys

from structure import ROOT, product_crates, product_text, source_files

ITEM = re.compile(r"^ *(?:pub\S* )?(?:const |async )*(?:struct|enum|trait|type|fn|const|static) \w+.*", re.MULTILINE)
TRAIT_IMPL = re.compile(r"^impl[^{]* for [^{]*\{\n.*?^\}", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"(?:^ *//.*\n)+", re.MULTILINE)
TEST = re.compile(r"#\[(?:tokio::)?test.*\n\s*(?:async )?fn (\w+)")


def main() -> None:
    identifiers, comments, behaviours = [], [], []
    for crate in product_crates():
        for path in source_files(crate).values():
            text, name = product_text(path), path.relative_to(ROOT)
            # The methods of a trait count once, where it is defined.
            identifiers += [f"{name}: {item.strip()}" for item in ITEM.findall(TRAIT_IMPL.sub("", text))]
            for comment in COMMENT.finditer(text):
                line = text.count("\n", 0, comment.start()) + 1
                comments.append(f"{name}:{line}: {' '.join(comment[0].split())}")
        for path in sorted(crate.glob("tests/**/*.rs")):
            behaviours += [test.replace("_", " ") for test in TEST.findall(path.read_text())]
    draw = random.Random(int(sys.argv[1]))
    for title, items, count in ("Identifiers", identifiers, 40), ("Comments", comments, 30), ("Behaviours", behaviours, 20):
        print(f"\n{title} ({count} of {len(items)})")
        for number, item in enumerate(draw.sample(items, count), 1):
            print(f"{number}. {item}")


if __name__ == "__main__":
    main()
