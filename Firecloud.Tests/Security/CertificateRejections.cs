using System.Security.Authentication;
using Firecloud.Tests.Cluster;
using Firecloud.Tests.Transport.Sealing;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks in a node's log why it rejects a client certificate. The client sees only a closed connection.</summary>
internal sealed class CertificateRejections
{
    public const string UnknownIssuer = "unable to get local issuer certificate";
    public const string Revoked = "has been revoked";

    private readonly CapturedLog _log = new();
    private readonly SkippingClock _clock = new();

    /// <summary>Starts a single node with a RESP server, and captures its log.</summary>
    public Task<InProcessCluster> StartNodeAsync(string respSettings, string settings) =>
        InProcessCluster.StartWithRespAsync(respSettings, $"{settings}\n{_log.Config}akka.loglevel = WARNING", [1], _clock);

    /// <summary>Asserts that a Redis client is rejected for the given reason.</summary>
    public Task AssertRejectedAsync(string reason, Func<Task<RespTestClient>> connect) => AssertLoggedAsync(reason, async () =>
        {
            try
            {
                await using var client = await connect();
                await client.SendAsync("PING\r\n"u8.ToArray());
                Assert.Null(await client.ReadAsync());
            }
            catch (Exception e) when (e is IOException or AuthenticationException)
            {
                // The rejection can become visible during or after the handshake.
            }
        });

    /// <summary>Asserts that an action makes the node log a rejection with the given reason.</summary>
    public async Task AssertLoggedAsync(string reason, Func<Task> action)
    {
        var earlierLines = _log.Lines.Count;
        var rejections = _log.Lines.Skip(earlierLines).Where(line => line.Contains("F310", StringComparison.Ordinal));
        _clock.Skip(TimeSpan.FromSeconds(10)); // A listener logs only one rejection in ten seconds.
        await action();
        await Polling.UntilAsync(() => rejections.Any(), $"The node logged no rejection. Expected: {reason}");
        Assert.True(rejections.First().Contains(reason, StringComparison.Ordinal), $"Expected '{reason}': {rejections.First()}");
    }
}
