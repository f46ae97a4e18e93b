// The application that platform-test.sh runs on each platform. It uses the client and the test cluster, and prints the results.
#:project ../integrations/Firecloud.Testing
#:property PublishAot=false
using System.Net;
using System.Net.Sockets;
using Firecloud.Client;
using Firecloud.Testing;

await using var cluster = await FirecloudTestCluster.StartAsync();
var client = cluster.Client.WithTimeout(TimeSpan.FromMinutes(2));

await client.PutAsync("message", "hello", Expiry.After(TimeSpan.FromHours(1)));
Console.WriteLine($"get: {(await client.GetAsync("message"))?.Text}");

using var redis = new TcpClient();
await redis.ConnectAsync(IPEndPoint.Parse(await cluster.StartRedisAsync()));
await redis.GetStream().WriteAsync("EVAL \"return {ok = redis.call('GET', KEYS[1])}\" 1 message\r\n"u8.ToArray());
using var responses = new StreamReader(redis.GetStream());
Console.WriteLine($"script: {await responses.ReadLineAsync()}");

cluster.Clock.Advance(TimeSpan.FromHours(2));
Console.WriteLine($"expired: {await client.GetAsync("message") is null}");
