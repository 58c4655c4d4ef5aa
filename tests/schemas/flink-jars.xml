<!-- The libraries of FlinkAvro.java. The first one contains Avro and Confluent's client for Java. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>dev.thalweg</groupId>
  <artifactId>flink-jars</artifactId>
  <version>0</version>
  <dependencies>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-sql-avro-confluent-registry</artifactId><version>2.3.0</version></dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-core</artifactId><version>2.3.0</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
