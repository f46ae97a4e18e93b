// Sends requests to the nodes through the command line, the client library and the text protocol. Tests use the text protocol to
// target a specific node, because the node that receives a text request also executes it.
using System.Diagnostics;
using System.Net.Sockets;
using System.Text;
using Firecloud.Client;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.TestSupport.Clusters;

internal sealed partial class ProcessCluster
{
    private static int _lastId;

    /// <summary>Runs one CLI command against this cluster.</summary>
    public Task<ProcessResult> RunAsync(params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = string.Join(' ', Addresses);
        return Command.RunAsync(info);
    }

    public Task<NodeStatus> StatusAsync(int node) => Client.StatusAsync(Addresses[node], TimeSpan.FromSeconds(30));

    /// <summary>Waits until the status of a node meets a condition.</summary>
    /// <exception cref="InvalidOperationException">The node has exited.</exception>
    /// <exception cref="TimeoutException">The timeout expired. The message contains the logs of all nodes.</exception>
    public async Task UntilAsync(int node, Func<NodeStatus, bool> condition, TimeSpan? maxWait = null)
    {
        var timeout = maxWait ?? DefaultTimeout;
        var last = "";
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < timeout; await Polling.DelayAsync(clock.Elapsed))
        {
            ThrowIfExited(node);
            try
            {
                var status = await Client.StatusAsync(Addresses[node], TimeSpan.FromSeconds(1));
                if (condition(status))
                    return;
                last = Encoding.UTF8.GetString(status.ToJson());
            }
            catch (FirecloudException e)
            {
                last = e.Message;
            }
        }
        throw new TimeoutException($"Node {node} did not reach the expected state in {timeout.TotalSeconds} s: {last}\n{Logs}");
    }

    /// <summary>Waits until every running node reports the given nodes as unreachable.</summary>
    public async Task UntilUnreachableAsync(params int[] unreachable)
    {
        foreach (var node in RunningNodes.ToArray())
            await UntilAsync(node, s => unreachable.All(i => !s.Members[i].Reachable));
    }

    /// <summary>Sends one text datagram to a node and returns the response, or null after the timeout.</summary>
    public async Task<string?> SendTextAsync(int node, byte[] text, int timeoutMs = 5000)
    {
        using var socket = new UdpClient(AddressFamily.InterNetwork);
        await socket.SendAsync(text, "127.0.0.1", Ports[node]);
        using var timeout = new CancellationTokenSource(timeoutMs);
        try
        {
            return Encoding.UTF8.GetString((await socket.ReceiveAsync(timeout.Token)).Buffer);
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>Sends a text PUT to one node, and fails the test unless it succeeds.</summary>
    public async Task PutAtAsync(int node, string key, string value)
    {
        var id = Interlocked.Increment(ref _lastId);
        using var client = new TextProtocolClient();
        Assert.StartsWith(
            $"OK [{id}] [",
            await client.RequestAsync(Ports[node], $"PUT [{key}] [{value}] [{id}]"),
            StringComparison.Ordinal
        );
    }

    /// <summary>Sends a text GET to one node, and asserts the returned value.</summary>
    public async Task AssertAtAsync(int node, string key, string value)
    {
        var id = Interlocked.Increment(ref _lastId);
        using var client = new TextProtocolClient();
        Assert.Equal($"OK [{id}] [{value}]", await client.RequestAsync(Ports[node], $"GET [{key}] [{id}]"));
    }
}
