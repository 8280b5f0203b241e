name: databases
on:
  pull_request:
    paths: [schema.sql]
jobs:
  migrate:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        database: [postgres, mysql, sqlite]
        locale: [en, de, fr, ja]
    env:
      DATABASE: ${{ matrix.database }}
      LOCALE: ${{ matrix.locale }}
    steps:
      - name: Create the tables
        run: |
          if [ "$DATABASE" = mysql ]; then echo "schema.sql:1: error: unknown type jsonb"; exit 1; fi
          echo "Created the table orders"
      - name: Load sample orders
        run: |
          if [ "$LOCALE" = ja ]; then echo "error: cannot encode the product's name as latin1"; exit 1; fi
          echo "Loaded 40 orders"
