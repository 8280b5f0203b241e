# The workflow of tests/chaos/tests/browser/results.rs: a report that looks for the session, and two causes of failure.
name: Checks
on: push
jobs:
  report:
    runs-on: "%RUNNER%"
    steps:
      - run: |
          mkdir -p site/more && cd site
          echo 'h1 { color: rgb(1, 2, 3) }' >style.css
          echo '{ "covered": 97 }' >data.json
          cat >main.js <<'END'
          localStorage.setItem("covered", (await (await fetch("data.json")).json()).covered);
          const attempt = async (read) => { try { return await read(); } catch (error) { return error.name; } };
          document.querySelector("pre").textContent = JSON.stringify({
            covered: localStorage.getItem("covered"),
            origin,
            link: localStorage.getItem("spare-link"),
            cookie: await attempt(() => Reflect.get(Document.prototype, "cookie", document)),
            page: await attempt(async () => (await fetch("/account", { credentials: "include" })).status),
          });
          END
          cat >index.html <<'END'
          <!doctype html><link rel="stylesheet" href="style.css"><script type="module" src="main.js"></script>
          <h1>Coverage</h1><pre></pre><a href="more/">More</a>
          END
          echo '<a href="../chart.svg">Chart</a>' >more/index.html
          cat >chart.svg <<'END'
          <svg xmlns="http://www.w3.org/2000/svg"><text y="20"/><script>
          try { localStorage.length } catch (error) { document.querySelector("text").append(origin, " ", error.name) }
          </script></svg>
          END
      - uses: actions/upload-artifact@v4
        with: { name: coverage, path: site }
  test:
    runs-on: "%RUNNER%"
    strategy:
      fail-fast: false
      matrix: { db: [mysql, sqlite], python: ["3.10", "3.11", "3.12", "3.13"] }
    steps:
      - if: matrix.db == 'mysql'
        run: |
          seq 3000; echo 'ImportError: cannot open libclient.so.21'; seq 3002 4000
          exit 1
      - if: matrix.python == '3.13'
        run: |
          echo '<testsuite><testcase name="sum &lt;i class=injected&gt;" time="2">
            <failure message="expected 4, got 5"/></testcase></testsuite>' >report.xml
          exit 1
