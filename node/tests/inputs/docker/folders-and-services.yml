on: push
jobs:
  test:
    runs-on: ubuntu-latest
    services:
      db:
        image: troupe/busybox:local
        command: httpd -f -p 80 -h /etc
        options: --name database
      reader:
        image: troupe/busybox:local
        command: sleep 600
        options: --name reader
        volumes: ["${{ github.workspace }}/settings:/settings"]
    steps:
      - run: echo ID=${{ job.services.db.id }} >>"$GITHUB_ENV"
      - name: a service with a folder of the workspace does not start again
        run: |
          docker restart reader 2>&1 | grep 'mounts a folder of the workspace'
          docker kill reader
          docker start reader 2>&1 | grep 'mounts a folder of the workspace'
          docker restart -t 0 database
      - name: docker reaches the service
        run: |
          docker exec "$ID" true
          test "$(echo input | docker exec --interactive database cat)" = input
          docker exec "$ID" sh -c 'exit 7' || test $? = 7
          echo copied >file
          docker cp file "$ID:/etc/file"
          test "$(docker inspect --format '{{.State.Status}}' "$(docker ps --quiet)")" = running
          docker logs "$ID"
          docker exec --privileged "$ID" true 2>&1 | grep 'allows no'
          docker update --memory 1g "$ID" 2>&1 | grep 'allows only'
          docker exec "$ID" tar -c -C / bin | docker import - shell
      - name: containers reach the service
        run: |
          test "$(docker run --rm --network ${{ job.services.db.network }} shell wget -qO- db/file)" = copied
          docker run --detach shell sleep 60
          test "$(docker ps --quiet | wc -l)" = 2
      - name: containers see the job's folders
        run: |
          for folder in /tmp/input /var/tmp/input ~/input "$RUNNER_TEMP/input" "$PWD/input"; do
            mkdir "$folder"; echo there >"$folder/file"
            docker run --rm --volume "$folder:/input" shell cp /input/file /input/back
            test "$(cat "$folder/back")" = there
          done
