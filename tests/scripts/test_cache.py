"""CI's cache keeps compiled dependencies, and nothing else."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SERDE, TOKIO, OURS = "serde/" + "a" * 16, "tokio-util/" + "b" * 16, "queen-core/" + "c" * 16


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    for file in ("Cargo.lock", "rust-toolchain.toml"):
        shutil.copy(ROOT / file, tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUEEN_CI_CACHE", str(tmp_path / "cache"))


def cache(*arguments):
    return subprocess.check_output([".ci/cache.sh", *arguments], text=True).strip()


def files_of(*builds):
    patterns = ("debug/build/{}/fingerprint/lib.json", "debug/build/{}/out/lib.rlib")
    return {pattern.format(build) for pattern in patterns for build in builds}


def build_and_save(target, *builds):
    for name in [*files_of(*builds), "debug/queen", "debug/.cargo-lock"]:
        Path(target, name).parent.mkdir(parents=True, exist_ok=True)
        Path(target, name).write_text(target)
    cache("save", target)


def restored():
    shutil.rmtree("ci", ignore_errors=True)
    cache("restore", "ci")
    return {str(file.relative_to("ci")) for file in Path("ci").rglob("[!.]*") if file.is_file()}


def test_only_dependencies_come_back_and_they_keep_their_times():
    assert restored() == set()
    build_and_save("daily", SERDE, OURS)
    assert restored() == files_of(SERDE)
    for name in files_of(SERDE):
        assert Path("ci", name).stat().st_mtime_ns == Path("daily", name).stat().st_mtime_ns


def test_only_a_build_that_lacks_nothing_replaces_the_cache():
    build_and_save("first", SERDE)
    build_and_save("full", SERDE, TOKIO)
    build_and_save("partial", SERDE, "libc/" + "d" * 16, "uuid/" + "e" * 16)
    assert restored() == files_of(SERDE, TOKIO)
    assert {Path("ci", name).read_text() for name in restored()} == {"full"}


def test_an_edit_of_the_lock_file_costs_only_the_crates_that_it_removes():
    build_and_save("daily", SERDE, TOKIO)
    Path("Cargo.lock").write_text(Path("Cargo.lock").read_text().replace('"tokio-util"', '"other"'))
    assert restored() >= files_of(SERDE)
    build_and_save("ci", "other/" + "d" * 16)
    assert restored() == files_of(SERDE, "other/" + "d" * 16)


def test_the_cache_begins_anew_only_if_ci_has_outgrown_it(monkeypatch):
    build_and_save("daily", SERDE)
    monkeypatch.setenv("QUEEN_CI_CACHE_MB", "0")
    build_and_save("daily", TOKIO)
    assert restored() == files_of(SERDE)
    build_and_save("ci", TOKIO)
    assert restored() == set()


def test_the_three_latest_toolchains_stay():
    for time, name in enumerate(["other", *(f"target-{digit * 16}" for digit in "123")]):
        Path("cache", name).mkdir(parents=True)
        os.utime(Path("cache", name), (time, time))
    ours = Path(cache("folder")).name
    assert set(os.listdir("cache")) == {"lock", "other", "target-" + "2" * 16, "target-" + "3" * 16, ours}


def test_an_empty_name_turns_the_cache_off(monkeypatch):
    monkeypatch.setenv("QUEEN_CI_CACHE", "")
    build_and_save("daily", SERDE)
    assert restored() == set()
    assert Path(cache("folder", "daily")) == Path("daily").resolve()
