<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.tuplet</groupId>
    <artifactId>tuplet-parent</artifactId>
    <version>${revision}</version>
  </parent>

  <artifactId>tuplet-spring-boot-starter</artifactId>
  <name>Tuplet starter for Spring Boot</name>
  <description>Connects to Tuplet, reports its health, and runs annotated workers</description>

  <properties>
    <module.name>dev.tuplet.spring</module.name>
    <boot.version>4.2.1</boot.version>
  </properties>

  <dependencies>
    <dependency>
      <groupId>dev.tuplet</groupId>
      <artifactId>tuplet-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter</artifactId>
      <version>${boot.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-health</artifactId>
      <version>${boot.version}</version>
      <optional>true</optional>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-transaction</artifactId>
      <version>${boot.version}</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
