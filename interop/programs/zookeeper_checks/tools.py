"""Installs Java applications from Maven, and builds the commands to run them."""

import shutil
from pathlib import Path

import harness
from harness import Lab, run

ZOOKEEPER = [
    "org.apache.zookeeper:zookeeper:3.9.5",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
    "org.xerial.snappy:snappy-java:1.1.10.5",
    "commons-cli:commons-cli:1.5.0",
]
ARTIFACTS = {
    "zookeeper": ZOOKEEPER,
    "kafka": [
        "org.apache.kafka:kafka_2.13:3.9.2",
        "org.apache.kafka:kafka-tools:3.9.2",
        "org.slf4j:slf4j-reload4j:1.7.36",
    ],
    "curator": ["org.apache.curator:curator-recipes:5.9.0", "org.apache.curator:curator-x-discovery:5.9.0"],
    "hdfs": [
        "org.apache.hadoop:hadoop-common:3.5.0",
        "org.apache.hadoop:hadoop-hdfs:3.5.0",
        "org.apache.hadoop:hadoop-hdfs-client:3.5.0",
    ],
}
SMALL_JVM = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def jars(installed: Path, program: str) -> Path:
    """Returns the directory that contains an application's jars, downloading them first if necessary."""
    home = installed / program
    if not (home / "lib").exists():
        harness.apt_install({"default-jdk-headless": "javac", "maven": "mvn"})
        print(f"installing {program}", flush=True)
        coordinates = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
        wanted = "".join(f"<dependency>{coordinates.format(*it.split(':'))}</dependency>" for it in ARTIFACTS[program])
        project = f"<modelVersion>4.0.0</modelVersion>{coordinates.format('interop', program, 1)}"
        shutil.rmtree(home, ignore_errors=True)
        home.mkdir(parents=True)
        (home / "pom.xml").write_text(f"<project>{project}<dependencies>{wanted}</dependencies></project>")
        goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory=partial"]
        run("mvn", "--batch-mode", "--quiet", *goal, cwd=home, env={"MAVEN_OPTS": " ".join(SMALL_JVM)})
        (home / "partial").rename(home / "lib")
    return home / "lib"


def java(lab: Lab, program: str, *arguments: str | Path, classes: Path | None = None) -> list[str | Path]:
    """Returns a `java` command with an application's jars on the class path, preceded by `classes` if given."""
    path = f"{jars(lab.installed, program)}/*"
    return ["java", *SMALL_JVM, "-cp", f"{classes}:{path}" if classes else path, *arguments]
