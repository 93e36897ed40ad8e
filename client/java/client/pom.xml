<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>dev.tuplet</groupId>
    <artifactId>tuplet-parent</artifactId>
    <version>${revision}</version>
  </parent>

  <artifactId>tuplet-client</artifactId>
  <name>Tuplet client</name>
  <description>The client of Tuplet, a durable tuple space, for Java and Clojure</description>

  <properties>
    <module.name>dev.tuplet</module.name>
    <grpc.version>1.86.0</grpc.version>
    <!-- Generated code fails with a runtime that is older than protoc, and programs choose the runtime. -->
    <protobuf.version>3.25.9</protobuf.version>
    <contract>${project.basedir}/../../../proto</contract>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-protobuf</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty-shaded</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>2.15.0</version>
    </dependency>
    <dependency>
      <groupId>org.clojure</groupId>
      <artifactId>clojure</artifactId>
      <version>1.12.8</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <resources>
      <resource>
        <directory>src/main/clojure</directory>
      </resource>
      <resource>
        <directory>${contract}</directory>
        <includes>
          <include>errors.json</include>
        </includes>
        <targetPath>dev/tuplet</targetPath>
      </resource>
    </resources>
    <testResources>
      <testResource>
        <directory>src/test/clojure</directory>
      </testResource>
      <testResource>
        <directory>src/test/resources</directory>
      </testResource>
    </testResources>
    <plugins>
      <plugin>
        <groupId>io.github.ascopes</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>5.1.14</version>
        <configuration>
          <protoc>${protobuf.version}</protoc>
          <sourceDirectories>
            <sourceDirectory>${contract}</sourceDirectory>
          </sourceDirectories>
          <includes>
            <include>tuplet/v1/*.proto</include>
          </includes>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>generate</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
