"""Packs files. The same files give the same bytes, so that checksums hold."""

import gzip
import io
import tarfile
import zipfile

Files = dict[str, str]
# In September 2020.
TIME = 1_600_000_000


def below(folder: str, files: Files) -> Files:
    return {f"{folder}/{path}": text for path, text in files.items()}


def pack_tar(files: Files) -> bytes:
    """A path that ends with a slash is a folder. A script is executable."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path, text in files.items():
            entry = tarfile.TarInfo(path)
            entry.type = tarfile.DIRTYPE if path.endswith("/") else tarfile.REGTYPE
            entry.mode = 0o755 if entry.isdir() or text.startswith("#!") else 0o644
            entry.mtime = TIME
            entry.size = len(text.encode())
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def pack_tgz(files: Files) -> bytes:
    return gzip.compress(pack_tar(files), mtime=0)


def pack_zip(files: Files) -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path, text in files.items():
            archive.writestr(zipfile.ZipInfo(path), text)
    return packed.getvalue()
