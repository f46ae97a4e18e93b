using System.Net.Sockets;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Fairness;

/// <summary>Repeats the requests of one attack until it is stopped, regardless of errors and closed connections.</summary>
/// <param name="cluster">The cluster under attack.</param>
/// <param name="stop">The token that ends the attack.</param>
internal sealed class Attacker(MultiUserCluster cluster, CancellationToken stop)
{
    /// <summary>The index of the node that receives the attack.</summary>
    public const int Node = 0;

    /// <summary>The delay before the attacker reconnects or retries.</summary>
    public static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(100);

    public OutcomeCounts Outcomes { get; } = new();

    /// <summary>Gets or sets the number of passwords that the attacker has ruled out, or null if it guesses none.</summary>
    public long? RuledOutPasswords { get; set; }

    public CancellationToken Stop => stop;

    /// <summary>Classifies a RESP reply as a success or an error. An array that contains an error counts as that error.</summary>
    public static string GetOutcome(RespReply reply) =>
        reply.IsError ? reply.Text
        : reply.Items.FirstOrDefault(item => item.IsError) is { } error ? error.Text
        : reply.Kind == '+' && reply.Text == "QUEUED" ? "QUEUED"
        : OutcomeCounts.Ok;

    /// <summary>Returns the outcome that a network error represents, or null if the exception is not a network error.</summary>
    public static string? GetOutcome(Exception exception) =>
        exception switch
        {
            LoginRefusedException => $"login-{exception.Message}",
            IOException or SocketException => OutcomeCounts.Closed,
            _ => null,
        };

    public Task<RespClient> LogInAsync(User user) => cluster.LogInAsync(Node, user, stop);

    public ForgingClient CreateForgingClient(string secret) => new(secret, cluster.Addresses[Node]);

    /// <summary>Connects to the HTTP listener from one of four addresses that the victim does not use.</summary>
    public Task<HttpConnection> OpenHttpAsync(int address = 0) =>
        HttpConnection.OpenAsync(cluster.HttpPorts[Node], 2 + address % 4, stop);

    /// <summary>Completes a TLS handshake with the HTTP listener or the Redis protocol listener.</summary>
    public Task<RawTlsClient> OpenTlsAsync(bool isHttp) =>
        RawTlsClient.ConnectAsync((isHttp ? cluster.HttpPorts : cluster.RespPorts)[Node], stop);

    /// <summary>Runs concurrent workers, each of which repeats an action. The action receives the index of its worker.</summary>
    public Task RepeatAsync(int workers, Func<int, Task> action) =>
        Task.WhenAll(Enumerable.Range(0, workers).Select(worker => Task.Run(() => RepeatAsync(() => action(worker)))));

    /// <summary>Opens connections, each of which sends its pipeline again as soon as it has received all replies.</summary>
    public Task FloodAsync(User user, int connections, Func<int, Pipeline> getPipeline) =>
        RepeatAsync(connections, async worker =>
        {
            await using var client = await LogInAsync(user);
            var pipeline = getPipeline(worker);
            while (true)
                await SendAsync(client, pipeline, stop);
        });

    /// <summary>Sends a pipeline, counts the outcomes of its replies and returns the last reply.</summary>
    /// <exception cref="IOException">The node closed the connection.</exception>
    public async Task<RespReply> SendAsync(RespClient client, Pipeline pipeline, CancellationToken cancellationToken)
    {
        // Read while sending, because a node may send an error and close the connection before it has received everything. A
        // failed send also fails the read.
        var sending = client.SendAsync(pipeline.Bytes, cancellationToken);
        RespReply? reply = null;
        for (var i = 0; i < pipeline.Count; i++)
        {
            reply = await client.ReadAsync(cancellationToken) ?? throw new IOException("The node closed the connection.");
            Outcomes.Add(GetOutcome(reply));
        }
        await sending;
        return reply!;
    }

    private async Task RepeatAsync(Func<Task> action)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await action();
            }
            catch (OperationCanceledException) when (stop.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (GetOutcome(e) is { } outcome)
            {
                Outcomes.Add(outcome);
            }
            await Task.Delay(RetryDelay, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }
}

/// <summary>Encoded Redis commands that are sent together.</summary>
internal sealed class Pipeline
{
    public Pipeline(params IEnumerable<string[]> commands)
    {
        using var bytes = new MemoryStream();
        foreach (var command in commands)
        {
            bytes.Write(RespClient.EncodeCommand(command));
            Count++;
        }
        Bytes = bytes.ToArray();
    }

    public byte[] Bytes { get; }

    /// <summary>Gets the number of commands.</summary>
    public int Count { get; }
}
