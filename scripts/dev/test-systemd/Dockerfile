FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "/bin"]
# The map of user ids shows that the engine's root is not the machine's.
RUN ! grep -q '^ *0 *0 *4294967295$' /proc/self/uid_map && printf 'built %s root\n' without >/stamp
