# shellcheck shell=bash
# Checks the tools and servers of the image with all tools.

# with-downloads.sh does not serve these tools. build.sh installs stand-ins for them.
check_nothing_served_is_missing() {
    [[ $(cut -d : -f 1 /etc/troupe/missing | paste -sd ,) == 'the newest aws,az,gcloud,packer,pulumi,pwsh' ]]
}

check_node_has_its_package_managers() {
    prints v22. node --version
    yarn --version
    corepack enable
    mkdir tool
    echo '{"name": "tool", "version": "1.0.0", "bin": {"tool": "tool.js"}}' >tool/package.json
    printf '#!/usr/bin/env node\nconsole.log("tool ran")\n' >tool/tool.js
    npm install --global --install-links ./tool
    prints 'tool ran' tool
}

# In a job, the workspace is another file system than the home folder, as /dev/shm is here.
check_pnpm_keeps_its_store_out_of_the_workspace() {
    cd /dev/shm || return
    prints "$HOME/.local/share/pnpm/store" npx --yes pnpm@10 store path
    prints "$HOME/.local/share/pnpm/store" npx --yes pnpm@11 store path
}

check_tool_cache_has_only_links_to_working_tools() {
    local arch
    arch=$(dpkg --print-architecture | sed s/amd64/x64/)
    prints v24. "$RUNNER_TOOL_CACHE"/node/24.*/"$arch"/bin/node --version
    prints 'go version' "$RUNNER_TOOL_CACHE"/go/*/"$arch"/bin/go version
    ls "$RUNNER_TOOL_CACHE"/{node,go,Python}/*/"$arch.complete"
    [[ -z $(find "$RUNNER_TOOL_CACHE" -type f -size +0) ]]
}

check_pip_installs_programs() {
    local cached=("$RUNNER_TOOL_CACHE"/Python/*/*64)
    pip install pyflakes
    prints "$HOME/.local/bin/pyflakes" command -v pyflakes
    pip uninstall -y pyflakes
    pipx install pyflakes
    prints "$PIPX_BIN_DIR/pyflakes" command -v pyflakes
    # This is what actions/setup-python does.
    PATH=${cached[0]}:${cached[0]}/bin:$PATH
    python -m pip install --upgrade pip pyyaml pycodestyle
    prints "${cached[0]}/bin/pycodestyle" command -v pycodestyle
    pip install uv
    SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt uv pip install --system six
    python -c 'import six'
    python -m venv environment
    environment/bin/pip --version
}

check_compilers_build_programs() {
    echo 'int main() { return 0; }' | tee main.c >main.cc
    gcc -o first main.c
    ./first
    clang++ -o second main.cc
    ./second
    printf 'package main\n// int one() { return 1; }\nimport "C"\nfunc main() { println(C.one()) }\n' >main.go
    prints 1 go run main.go
    cargo new --quiet hello
    cd hello || return
    prints 'Hello, world!' cargo run
    cargo clippy
    cargo fmt --check
}

check_java_has_its_build_tools() {
    echo 'class Main { public static void main(String[] a) { System.out.println("ran"); } }' >Main.java
    "$JAVA_HOME/bin/javac" Main.java
    prints ran java Main
    prints 'Apache Maven 3' mvn --version
    prints 'Apache Ant' ant -version
    prints Gradle gradle --version
}

check_other_tools_run() {
    prints 2 ruby -e 'puts 1 + 1'
    bundle --version
    prints 2 php -r 'echo 1 + 1;'
    prints 5 php -r 'echo gmp_add(2, 3);'
    composer --version
    python3 -c 'import jinja2, requests'
    prints 'a: 2' yq '.a += 1' <<<'a: 1'
    prints ccache readlink /usr/lib/ccache/cc
    ping -c 1 127.0.0.1
    prints en_US.utf8 locale -a
    type cmake ninja gh git-lfs shellcheck sqlite3 rsync wget zip 7z
}

check_browser_shows_a_page() {
    prints libnss3.so ldconfig -p
    echo '<script>document.write(6 * 7)</script>' >page.html
    # These options keep the browser from calling its maker.
    prints '<body>42' "$CHROME_BIN" --headless --disable-gpu --disable-quic --no-first-run --disable-sync \
        --disable-background-networking --disable-component-update --host-resolver-rules='MAP * ~NOTFOUND' \
        --dump-dom page.html
    prints ChromeDriver "$CHROMEWEBDRIVER/chromedriver" --version
    chromedriver --port=9515 >/dev/null 2>&1 &
    eventually curl --silent http://127.0.0.1:9515/status
    prints browserVersion curl --silent http://127.0.0.1:9515/session --json '{"capabilities": {"alwaysMatch":
        {"goog:chromeOptions": {"args": ["--headless", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND"]}}}}'
    prints : xvfb-run printenv DISPLAY
}

check_postgresql_starts_on_request() {
    expect 3 inactive systemctl is-active postgresql
    expect 2 '5432 - no response' pg_isready
    prints '' sudo systemctl start postgresql.service
    prints UTF8 sudo -u postgres psql -c 'SHOW server_encoding'
    sudo service postgresql reload
    sudo service postgresql restart
    pg_isready --host localhost
    sudo systemctl stop postgresql
    expect 2 'no response' pg_isready
    sudo /etc/init.d/postgresql start
    sudo systemctl stop postgresql
    expect 2 'no response' pg_isready
}

check_mysql_starts_on_request() {
    prints '' sudo systemctl start mysql.service
    prints 42 mysql --user=root --password=root --host=127.0.0.1 -e 'SELECT 6 * 7'
    sudo service mysql stop
    expect 1 '' pgrep 'mysqld|mariadbd'
    sudo /etc/init.d/mysql start
    prints 42 mysql -uroot -proot -e 'SELECT 6 * 7'
}

check_nginx_starts_on_request() {
    prints '' sudo systemctl start nginx
    sudo systemctl reload nginx
    prints nginx curl --silent --head http://127.0.0.1
    sudo systemctl stop nginx
    expect 1 '' pgrep nginx
    echo nonsense | sudo tee -a /etc/nginx/nginx.conf
    expect 1 'unexpected end of file' sudo systemctl start nginx
}

# github.com answers a query for projectCards with an error. gh sends its queries to a socket here, and logs them.
check_gh_asks_for_no_retired_field() {
    export GH_TOKEN=none GH_NO_UPDATE_NOTIFIER=1 GH_TELEMETRY=0
    python3 -c 'import socket
server = socket.create_server("/tmp/api", family=socket.AF_UNIX)
while True: server.accept()[0].close()' >/dev/null 2>&1 &
    eventually test -S /tmp/api
    gh config set http_unix_socket /tmp/api
    GH_DEBUG=api gh pr edit 7 --repo team/demo --title new 2>queries || true
    [[ $(<queries) == *pullRequest* && $(<queries) != *projectCards* ]]
}

check_kubernetes_tools_render_a_chart() {
    helm create shop
    helm template shop >shop.yaml
    kustomize create --resources shop.yaml --namespace staging
    prints 'namespace: staging' kubectl kustomize .
    prints 'kind v' kind version
    cp --preserve=mode /bin/true /usr/local/bin/kind
}

check_aws_and_ansible_run() {
    prints aws-cli/2 aws --version
    prints pong ansible localhost --module-name ping
}
