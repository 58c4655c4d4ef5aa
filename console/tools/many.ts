/** Creates many topics and groups in an open cluster: `many URL`. */
import { createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { AdminService } from "../gen/admin_pb.js";
import { GroupService } from "../gen/group_pb.js";

const TOPICS = 20_000;
const GROUPS = 10_000;
/** The number of topics in one call, and of calls for groups at the same time. */
const AT_ONCE = 200;

const transport = createGrpcWebTransport({ baseUrl: process.argv[2] ?? "" });
const [admin, groups] = [createClient(AdminService, transport), createClient(GroupService, transport)];
const numbers = (first: number): number[] => Array.from({ length: AT_ONCE }, (_, index) => first + index);

for (let first = 0; first < TOPICS; first += AT_ONCE) {
  const topics = numbers(first).map((number) => ({ name: `topic-${number}`, partitions: 1, replicationFactor: 1 }));
  const failed = (await admin.createTopics({ topics })).results.find((result) => result.error);
  if (failed) throw new Error(failed.error?.message);
}
for (let first = 0; first < GROUPS; first += AT_ONCE) {
  const commit = (number: number): Promise<unknown> =>
    groups.resetOffsets({
      groupId: `group-${number}`,
      topics: [{ topic: `topic-${number}` }],
      to: { case: "offset", value: 0n },
    });
  await Promise.all(numbers(first).map(commit));
}
