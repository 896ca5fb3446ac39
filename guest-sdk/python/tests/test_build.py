"""What a build packs, and when it installs packages."""

import base64
import json
import os
import subprocess
from pathlib import Path

import pytest

from bellwether_guest._project import project_files, withheld

SECRETS = [".env", "prod.env", "server.KEY", "id_rsa", "bellwether.toml", "instance/config.py", "static/.env", "static/.git/config", "static/id.pem"]


@pytest.fixture(autouse=True)
def user_without_settings_of_git(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith("GIT_")]:
        monkeypatch.delenv(name)
    for name in ("HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))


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


def test_build_must_not_read_what_may_have_secrets(tmp_path):
    private = [*SECRETS, "local.py", "own.py"]
    public = ["app.py", "unlisted.csv", "tests/warm.py", "added.pem", "build/entry/files.pickle", ".venv/pyvenv.cfg"]
    write(tmp_path, dict.fromkeys(private + public, "") | {".gitignore": "local.py\nbuild/", ".componentignore": "own.py\n!added.pem"})
    write(tmp_path, {"keys.py": f'KEY = "AGE-SECRET-KEY-1{"A" * 58}"'})
    assert withheld(tmp_path, [*private, *public, "keys.py", "gone"]) == [*private, "keys.py"]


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


def test_copied_project_does_not_use_the_pip_of_its_original(tmp_path):
    script = (Path(__file__).parents[3] / "cli/templates/python/common/build.sh").read_text()
    tools = {".venv/bin/pip": "#!/bin/sh\nexit 1", ".venv/bin/python": '#!/bin/sh\necho "$@"'}
    write(tmp_path, {"build.sh": script, "requirements.txt": "", ".venv/bin/activate": "VIRTUAL_ENV=/original/.venv", **tools})
    for tool in tools:
        os.chmod(tmp_path / tool, 0o755)
    assert b"-m pip install" in subprocess.check_output(["sh", tmp_path / "build.sh"])


def test_new_project_packs_modules_and_listed_data(tmp_path, capsys):
    kept = ["app.py", "more.csv", "rates.csv", "shop/a.py", "shop/templates/a.html"]
    others = ["README.md", "token.txt", "shop/rates.csv", "templates/.env", "local.py"]
    write(tmp_path, dict.fromkeys(kept + others, "") | {".gitignore": "local.py", ".componentignore": "!more.csv"})
    assert project_files(tmp_path, ["templates/", "./rates.csv"]) == [tmp_path / name for name in kept]
    assert "--data in build.sh): shop/ (1), token.txt\n" in capsys.readouterr().err


def test_report_is_not_cut_short(tmp_path, capsys):
    names = packed(tmp_path, {f"{number}.txt": "" for number in range(30)})
    assert capsys.readouterr().err == f"packed: {', '.join(names)}\n"


@pytest.mark.parametrize("own_list", ["git/ignore", "configured"])
def test_local_lists_of_git_count_for_untracked_files(tmp_path, own_list):
    root = tmp_path / "repository/shop"
    write(root, dict.fromkeys(["notes.txt", "a.csv", "b.csv", "c.csv", "data/a", "data/b"], "") | {".gitignore": "!b.csv"})
    for command in ["init --quiet", "add shop/c.csv shop/data/a", *["config core.excludesFile ../configured"] * (own_list == "configured")]:
        subprocess.run(["git", *command.split()], cwd=root.parent, check=True)
    write(tmp_path, {own_list: "*.csv\ndata/", "repository/.git/info/exclude": "/shop/notes.txt"})
    assert packed(root, {}) == ["b.csv", "c.csv", "data/a"]


def test_project_in_an_excluded_folder_is_packed_also_without_git(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", "")
    write(tmp_path, {".git/info/exclude": "shop/\nnotes.txt"})
    assert packed(tmp_path / "shop", {"app.py": "", "notes.txt": ""}) == ["app.py"]


def test_private_key_is_known_by_its_content(tmp_path):
    def pem(kind, body="AAAA"):
        return f"-----BEGIN {kind}-----\n{body}\n-----END {kind}-----\n"

    key = pem("PRIVATE KEY")
    keys = [key, json.dumps({"a": key}), base64.b64encode(key.encode()).decode(), pem("PGP PRIVATE KEY BLOCK", "Version: 1.0\n\n" + "A" * 64)]
    keys += ['{"kty": "EC", "d": "AA"}', "\x30\x2e\x02\x01\x00\x30"]
    public = {"ca.crt": pem("CERTIFICATE"), "jwk.json": '{"kty": "EC"}', "parse.py": f"MARKS = {key.splitlines()[::2]}"}
    files = {f"static/{number}": text for number, text in enumerate(keys)} | {"terraform.tfstate": "", ".componentignore": "!static/\n!static/0"}
    assert packed(tmp_path, files | public) == [*public, "static/0"]


@pytest.mark.parametrize("options", ["RSA -pkeyopt rsa_keygen_bits:1024", "ED25519", "ED25519 -aes128 -pass pass:test"])
def test_private_key_is_known_in_base64_and_without_its_markers(tmp_path, options):
    key = subprocess.check_output(["openssl", "genpkey", "-algorithm", *options.split()], text=True)
    lines = key.splitlines()
    body, account = "\n".join(lines[1:-1]), json.dumps({"type": "service_account", "private_key": key})
    keys = [encode(text.encode()).decode() for encode in (base64.b64encode, base64.encodebytes) for text in (key, account, body)]
    keys += [body, "".join(lines[1:-1]), repr(lines), " ".join(lines)]
    keys += [form for text in keys for form in (json.dumps(text), f"key: |\n{text}\nnext: 1".replace("\n", "\r\n  "))]
    public = {
        "form.html": f'<textarea placeholder="{lines[0]}\nPaste your key here\n{lines[-1]}">',
        "parse.py": f'HEADER = "{lines[0]}"\n# https://example.com/{"docs/" * 12}\n',
        "public.txt": subprocess.check_output(["openssl", "pkey", "-pubout", "-passin", "pass:test"], input=key, text=True),
    }
    assert packed(tmp_path, {str(number): text for number, text in enumerate(keys)} | public) == [*public]


@pytest.mark.parametrize(
    "lines",
    [
        "private/\n!conf/",
        "*\n!*/\n!*.py",
        "data/**\n!data/**/\n!data/**/*.csv",
        "/*\n!/conf\nprivate/\n!conf",
        "*.json\n!conf/\na.py/",
        "**/a/*.csv  \nconf/*/\n\\#a\nb\\ ",
        "**/\n![c-d]???",
        "bin\\\n!\n/\n//\n  \n[z-x]\n[\n#a\nconf//\n*.csv",
    ],
)
def test_patterns_mean_what_they_do_in_git(tmp_path, lines):
    names = ["#a", "a.py", "b ", "bin/a", "conf/a.py", "conf/s.json", "conf/private/s.json", "data/o.csv", "data/a/o.csv", "data/a/s.json"]
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    found = packed(tmp_path, dict.fromkeys(names, "") | {".gitignore": lines})
    listed = subprocess.check_output(["git", "ls-files", "-z", "--others", "--exclude-standard"], cwd=tmp_path, text=True)
    assert set(found) == set(listed.split("\0")) - {"", ".gitignore"}


def test_line_that_is_no_pattern_does_not_stop_the_build(tmp_path, capsys):
    assert packed(tmp_path, {"a": "", "b": "", "c": "", ".git/info/exclude": "bin\\\n!\nb", ".componentignore": "bin\\\nc"}) == ["a"]
    assert "which match nothing: bin\\\n" in capsys.readouterr().err
