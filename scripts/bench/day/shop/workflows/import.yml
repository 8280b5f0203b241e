name: import catalog
on:
  workflow_dispatch:
    inputs:
      supplier:
        description: Whose products to import
        type: choice
        options: [north, south]
        default: north
jobs:
  import:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - name: Connect
        run: echo "connecting as shop with the password $(cat made-up-password)"
      - name: Import the products
        run: |
          seq -f 'imported product %g from ${{ inputs.supplier }}' 50000 | sed '31207s/.*/warning: product 31207 has no price/'
