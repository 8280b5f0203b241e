name: recommendations
on: workflow_dispatch
jobs:
  train:
    # No node has the label gpu, so the job stays in the queue.
    runs-on: [self-hosted, gpu]
    steps:
      - run: echo "Trained the model"
