inputs: { word: { required: true } }
runs: { using: node24, main: main.js, post: main.js }
