<?xml version="1.0" encoding="UTF-8"?>
<!-- Describes the jar that `cargo xtask package games java` builds with the native library inside. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example.cairn</groupId>
  <artifactId>cairn-game</artifactId>
  <version>0.12.0</version>
  <packaging>jar</packaging>

  <name>Cairn game SDK</name>
  <description>Evaluates Cairn's game rules in process, and publishes and consumes events.</description>
  <licenses>
    <license>
      <name>Apache-2.0</name>
      <url>https://www.apache.org/licenses/LICENSE-2.0</url>
    </license>
  </licenses>

  <properties>
    <maven.compiler.release>22</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
</project>
