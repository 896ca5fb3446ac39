"""Generates and compiles clients, with the options of the manual. Each function returns the command of a program in `clients/`."""

import os
import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

from serving import PATIENCE

CLIENTS = Path(__file__).with_name("clients")
GENERATOR = Path(find_spec("openapi_generator_cli").origin).with_name("openapi-generator.jar")

# The folder into which Debian's packages of the libraries are unpacked.
LIBRARIES = Path(os.environ["CLIENT_LIBRARIES"])
# The generator has Jackson in it.
JARS = [*sorted((LIBRARIES / "usr/share/java").glob("*.jar")), GENERATOR]
# These programs end before better code would pay.
QUICK = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def run(*command, **options):
    ended = subprocess.run(command, capture_output=True, encoding="utf-8", check=False, timeout=PATIENCE, **options)
    assert ended.returncode == 0, f"{ended.stdout[-5000:]}{ended.stderr[:10000]}"
    return ended.stdout


def generate(document, folder, *options):
    without = "apiTests=false,modelTests=false,apiDocs=false,modelDocs=false"
    run("java", *QUICK, "-jar", GENERATOR, "generate", "-i", document, "-o", folder, "--global-property", without, *options)


def python(document, folder):
    (folder / "config.yml").write_text("post_hooks: []")
    options = ["--meta", "none", "--output-path", "client", "--config", "config.yml", "--fail-on-warning"]
    run(Path(sys.executable).with_name("openapi-python-client"), "generate", "--path", document, *options, cwd=folder)
    return [sys.executable, shutil.copy(CLIENTS / "main.py", folder)]


def go(document, folder):
    generate(document, folder / "openapi", "-g", "go", "-p", "enumClassPrefix=true,withGoMod=false")
    shutil.copy(CLIENTS / "main.go", folder)
    validator = "gopkg.in/validator.v2"
    shutil.copytree(LIBRARIES / "usr/share/gocode/src" / validator, folder / "validator")
    (folder / "validator/go.mod").write_text(f"module {validator}\ngo 1.18\n")
    (folder / "go.mod").write_text(f"module client\ngo 1.18\nrequire {validator} v2.0.1\nreplace {validator} => ./validator\n")
    variables = os.environ | {"CGO_ENABLED": "0", "GOPROXY": "off"}
    run(os.environ["GO"], "build", "-trimpath", "-gcflags=-N -l -e", "-o", "main", ".", cwd=folder, env=variables)
    return [folder / "main"]


def java(document, folder):
    generate(document, folder, "-g", "java", "-p", "openApiNullable=false")
    fit_to_debian(folder / "src/main/java/org/openapitools/client")
    return compile_java(folder, "okhttp-gson")


def java_native(document, folder):
    generate(document, folder, "-g", "java", "--library", "native", "-p", "openApiNullable=false")
    return compile_java(folder, "native")


def fit_to_debian(package):
    """Debian has OkHttp 3 without its logger, and no Gson Fire, which only discriminators need. The models and the API stay as they are."""
    edits = {
        "ApiClient.java": [
            (r"RequestBody\.create\(([^,]+), (mediaType|.*?MediaType\.parse\(.*?\))\)", r"RequestBody.create(\2, \1)"),
            (r"^import okhttp3\.logging.*|.*loggingInterceptor\.setLevel.*", ""),
            (r"new HttpLoggingInterceptor\(\)", "null"),
            (r"HttpLoggingInterceptor", "Interceptor"),
        ],
        "JSON.java": [(r"^import io\.gsonfire.*", ""), (r"GsonFireBuilder", "GsonBuilder"), (r"\.createGsonBuilder\(\)", "")],
    }
    for file, replacements in edits.items():
        text = (package / file).read_text()
        for pattern, replacement in replacements:
            text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
        (package / file).write_text(text)


def compile_java(folder, library):
    path = os.pathsep.join(map(str, [folder / "classes", *JARS]))
    sources = [CLIENTS / "Main.java", CLIENTS / library / "Library.java", *(folder / "src/main").rglob("*.java")]
    run("javac", *(f"-J{it}" for it in QUICK), "-encoding", "UTF-8", "-nowarn", "-proc:none", "-cp", path, "-d", folder / "classes", *sources)
    return ["java", *QUICK, "-cp", path, "Main"]
