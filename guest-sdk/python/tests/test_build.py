"""What a build packs, and when it installs packages."""

import os
import subprocess
from pathlib import Path

import pytest

from bellwether_guest._project import project_files

SECRETS = [".env", "prod.env", "server.KEY", "id_rsa", "bellwether.toml", "instance/config.py", "static/.env", "static/.git/config", "static/id.pem"]


def write(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            (root / name).symlink_to(content)
        else:
            (root / name).write_text(content, encoding="utf-8")


def packed(root, files):
    write(root, files)
    return sorted(file.relative_to(root).as_posix() for file in project_files(root))


@pytest.mark.parametrize("added", ["", "!static/", "!static/**", "!*"])
def test_secrets_stay_out(tmp_path, added):
    public = ["app.py", "static/.well-known/security.txt"]
    assert packed(tmp_path, dict.fromkeys(SECRETS + public, "") | {".componentignore": added}) == public


def test_secret_is_packed_by_its_whole_path(tmp_path):
    files = dict.fromkeys([*SECRETS, "instance/.env"], "") | {".componentignore": "\ufeff!static/id.pem\r\n!/instance/\r\n"}
    assert packed(tmp_path, files) == ["instance/config.py", "static/id.pem"]


def test_each_gitignore_counts(tmp_path):
    write(tmp_path, {".git/HEAD": "", ".gitignore": "/shop/\n*.log\n"})
    rules = {".gitignore": "*.csv\nout/\n", "sub/.gitignore": "/token.txt\n!rates.csv\n!out/\n"}
    ignored = ["a.log", "static/users.csv", "out/a", "sub/token.txt", "sub/out/users.csv"]
    kept = ["sub/out/a", "sub/rates.csv", "token.txt"]
    assert packed(tmp_path / "shop", dict.fromkeys(ignored + kept, "") | rules) == kept


def test_generated_folder_is_packed_on_purpose(tmp_path):
    files = {".gitignore": "dist/\n", "static/dist/.gitignore": "*", "static/dist/js/a.js": "", "static/dist/.env": "", "notes.txt": ""}
    assert packed(tmp_path, files) == ["notes.txt"]
    assert packed(tmp_path, {".componentignore": "!static/dist/\n/notes.txt"}) == ["static/dist/js/a.js"]


def test_link_is_judged_by_its_target_too(tmp_path):
    write(tmp_path, {"outside.txt": "", "shared/a.py": "", "shared/b.key": ""})
    files = {".env": "", ".gitignore": "/data/users.csv\n/private/", "data/users.csv": "", "data/a": "", "private/a": ""}
    links = {"env": ".env", "outside": "../outside.txt", "shared": "../shared", "alias": "data", "a": "private/a", "data/up": "..", "loop": "loop"}
    assert packed(tmp_path / "shop", files | {name: Path(target) for name, target in links.items()}) == ["alias/a", "data/a"]
    assert packed(tmp_path / "shop", {".componentignore": "!shared"}) == ["alias/a", "data/a", "shared/a.py"]


def test_build_says_what_it_packs(tmp_path, capsys):
    packed(tmp_path, dict.fromkeys(["app.py", "static/a", "static/b/c", "static/.env", "server.key", "test_app.py", ".venv/a"], ""))
    assert capsys.readouterr().err == "packed: app.py, static/ (2)\nleft out (see .componentignore in the SDK's manual): server.key, static/.env\n"


@pytest.mark.parametrize(("line", "installs"), [("flask>=3  # a/b", 1), ("./lib", 2), ("-r base.txt", 2), ("-e .", 2), ("lib @ file:///lib", 2)])
def test_second_build_skips_pip_only_if_nothing_can_have_changed(tmp_path, line, installs):
    script = (Path(__file__).parents[3] / "cli/templates/python/common/build.sh").read_text()
    tools = {".venv/bin/pip": "#!/bin/sh\necho pip", ".venv/bin/python": "#!/bin/sh\n"}
    write(tmp_path, {"build.sh": script, "requirements.txt": f"./vendor/bellwether-guest\n{line}\n", **tools})
    for tool in tools:
        os.chmod(tmp_path / tool, 0o755)
    assert b"".join(subprocess.check_output(["sh", tmp_path / "build.sh"]) for _ in range(2)) == b"pip\n" * installs
