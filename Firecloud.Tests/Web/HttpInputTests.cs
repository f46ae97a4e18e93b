using System.Net.Sockets;
using System.Text;
using Firecloud.Tests.Resp;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class HttpInputTests
{
    [Fact]
    public async Task Server_throttles_a_body_in_tiny_chunks_but_not_the_same_body_in_one_chunk()
    {
        const int BodyBytes = 0x2000;
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.http.listen = \"127.0.0.1:0\"");
        var web = await cluster.StartWebServerAsync(0);
        Task<string> throttled;
        using (await RespFairnessTests.OccupyAsync(web.Work))
        {
            Assert.Equal(2, CountResponses(await SendAsync($"{BodyBytes:x}\r\n{new string('x', BodyBytes)}\r\n")));
            throttled = SendAsync(string.Concat(Enumerable.Repeat("1\r\nx\r\n", BodyBytes)));
            await Polling.UntilAsync(() => web.Work.Count > 0);
            Assert.False(throttled.IsCompleted);
        }
        Assert.Equal(2, CountResponses(await throttled));

        static int CountResponses(string text) => text.AsSpan().Count("HTTP/1.1 200");

        // The response to the second request shows that the server has parsed the body of the first.
        async Task<string> SendAsync(string chunks)
        {
            const string Probe = "GET /livez HTTP/1.1\r\nHost: localhost\r\n";
            using var client = new TcpClient();
            await client.ConnectAsync(web.Address);
            var requests = $"{Probe}Transfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n{Probe}Connection: close\r\n\r\n";
            await client.GetStream().WriteAsync(Encoding.ASCII.GetBytes(requests));
            using var reader = new StreamReader(client.GetStream());
            return await reader.ReadToEndAsync().WaitAsync(Polling.Timeout);
        }
    }
}
