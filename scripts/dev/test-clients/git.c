/* A git.exe for Wine, where Git for Windows does not run. test-clients.sh answers each call with Linux's git.
 *
 * The files are in the folder RELAY. `call` has the directory, the variables GIT_*, "git" and the arguments, each
 * ended by a zero byte. */
#include <fcntl.h>
#include <io.h>
#include <stdio.h>
#include <windows.h>

int _dowildcard = 0;

static void copy(FILE *from, FILE *to) {
    for (int byte; (byte = getc(from)) != EOF;) putc(byte, to);
    fclose(from);
    fclose(to);
}

int main(int count, char **arguments, char **variables) {
    char *directory = _getcwd(NULL, 0);
    SetCurrentDirectoryA(getenv("RELAY"));
    for (int stream = 0; stream < 3; stream++) _setmode(stream, _O_BINARY);
    copy(stdin, fopen("stdin", "wb"));
    remove("code");

    FILE *call = fopen("call.new", "wb");
    fprintf(call, "%s%c", directory, 0);
    for (; *variables; variables++)
        if (strncmp(*variables, "GIT_", 4) == 0) fprintf(call, "%s%c", *variables, 0);
    for (int at = 0; at < count; at++) fprintf(call, "%s%c", at ? arguments[at] : "git", 0);
    fclose(call);
    rename("call.new", "call");

    FILE *answer;
    int code = 1;
    while (!(answer = fopen("code", "rb"))) Sleep(20);
    fscanf(answer, "%d", &code);
    copy(fopen("stdout", "rb"), stdout);
    copy(fopen("stderr", "rb"), stderr);
    return code;
}
