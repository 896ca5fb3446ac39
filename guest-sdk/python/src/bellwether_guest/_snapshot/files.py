"""The files of the build, which a component keeps in its memory. They are read where the granted directories have no such file."""

from __future__ import annotations

import errno
import functools
import io
import os
import posixpath
import stat
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from .._report import PROJECT

# The size, the time of the last change, and the compressed bytes. The garbage collector skips plain tuples.
Packed = tuple[int, int, bytes]


def pack(path: str) -> Packed:
    with open(path, "rb") as file:
        data = file.read()
    return len(data), int(os.stat(path).st_mtime), zlib.compress(data)


class Files:
    """Read-only files by their absolute paths. The project is also at `/`, because that is the working directory of a guest."""

    def __init__(self) -> None:
        self._files: dict[str, Packed] = {}
        self._folders: dict[str, set[str]] = {}
        # The files that the build has opened in its folders.
        self._opened: set[str] | None = set()

    def end_noting(self) -> set[str]:
        """Returns the absolute paths of the files that were opened to be read."""
        opened, self._opened = self._opened or set(), None
        return opened

    def add(self, files: dict[str, Packed]) -> None:
        self._files.update(files)
        for path in files:
            folder, _, name = path.rpartition("/")
            while folder:
                self._folders.setdefault(folder, set()).add(name)
                folder, _, name = folder.rpartition("/")

    def replacements(self) -> dict[Any, Any]:
        """For each function of the system, one that also knows these files. Imports, `os.path` and `pathlib` use no others to read."""
        own: dict[Any, Any] = {open: self._open, os.stat: self._stat, os.lstat: self._stat, os.listdir: self._list, os.scandir: self._scan}
        return {os.access: self._access(os.access), **{real: self._with_fallback(real, fallback) for real, fallback in own.items()}}

    def _find(self, given: Any) -> str | None:
        if not isinstance(given, (str, os.PathLike)):
            return None
        absolute = posixpath.abspath(given)
        return next((path for path in (absolute, (PROJECT + absolute).rstrip("/")) if path in self._files or path in self._folders), None)

    def _access(self, real: Callable[..., bool]) -> Callable[..., bool]:
        return lambda path, mode, **options: real(path, mode, **options) or (not mode & os.W_OK and self._find(path) is not None)

    def _with_fallback(self, real: Callable[..., Any], fallback: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(real)
        def function(*args: Any, **kwargs: Any) -> Any:
            try:
                result = real(*args, **kwargs)
                if self._opened is not None and isinstance(result, io.IOBase) and result.readable():
                    self._note(args[0] if args else kwargs["file"])
                return result
            except FileNotFoundError as error:
                given = args[0] if args else kwargs.get("file", kwargs.get("path", "."))
                if kwargs.get("dir_fd") is not None or (found := self._find(given)) is None:
                    error.strerror = "No such file in the component, or in a directory of `--dir` or `--rw-dir`"
                    raise
            return fallback(found, os.fspath(given), *args[1:], **kwargs)

        return function

    def _note(self, given: Any) -> None:
        if self._opened is not None and not isinstance(given, int):
            self._opened.add(posixpath.abspath(os.fsdecode(given)))

    def _open(self, path: str, given: str, /, mode: str = "r", buffering: int = -1, *text: Any, **options: Any) -> Any:
        if path in self._folders:
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), given)
        if set(mode) & set("wax+"):
            raise OSError(errno.EROFS, "The files of a component are read-only: write to a directory of `--rw-dir`", given)
        data = io.BytesIO(zlib.decompress(self._files[path][2]))
        data.name = given
        file = io.BufferedReader(data)
        options = {name: options[name] for name in ("encoding", "errors", "newline") if name in options}
        return file if "b" in mode else io.TextIOWrapper(file, *text[:3], **options)

    def _stat(self, path: str, given: str, /, **_: Any) -> os.stat_result:
        size, time, _data = self._files.get(path, (0, 0, b""))
        mode = stat.S_IFDIR | 0o555 if path in self._folders else stat.S_IFREG | 0o444
        times = {f"st_{kind}time{unit}": time * factor for kind in "amc" for unit, factor in (("", 1.0), ("_ns", 10**9))}
        # `os.path.samefile` compares the inodes.
        return os.stat_result((mode, zlib.crc32(os.fsencode(path)), 0, 1, 0, 0, size, time, time, time), times)

    def _list(self, path: str, given: str, /, **_: Any) -> list[str]:
        if path in self._files:
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), given)
        return sorted(self._folders[path])

    def _scan(self, path: str, given: str, /, **_: Any) -> _Scan:
        names = self._list(path, given)
        return _Scan(_Entry(name, posixpath.join(given, name), self._stat(f"{path}/{name}", given)) for name in names)


@dataclass
class _Entry:
    """As `os.DirEntry`, which has no constructor."""

    name: str
    path: str
    _status: os.stat_result

    def __fspath__(self) -> str:
        return self.path

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return stat.S_ISDIR(self._status.st_mode)

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return self._status


@dataclass
class _Scan(Iterator[_Entry]):
    """As the result of `os.scandir`."""

    _entries: Iterator[_Entry]

    def __next__(self) -> _Entry:
        return next(self._entries)

    def __enter__(self) -> Iterator[_Entry]:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        self._entries = iter(())
