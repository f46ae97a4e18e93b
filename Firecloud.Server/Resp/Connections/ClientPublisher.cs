// A connection collects the messages of a batch or a transaction, and sends them after the store operations have completed and
// before it writes the responses. A subscriber that reacts to a message therefore sees the writes that preceded it.
using System.Diagnostics;
using Firecloud.Protocol.PubSub;

namespace Firecloud.Server.Resp.Connections;

/// <summary>A message of a PUBLISH command, with its result.</summary>
internal sealed class PendingMessage(ChannelMessage message)
{
    public ChannelMessage Message => message;

    /// <summary>Gets or sets the number of receivers in the cluster, or null if the message has not been sent.</summary>
    public int? Receivers { get; set; }
}

/// <summary>Sends the messages that one client publishes to the subscribers at all nodes.</summary>
/// <param name="connection">The client's connection.</param>
internal sealed class ClientPublisher(RespConnection connection)
{
    // Messages are sent in groups of about this size, which bounds the time of one step and the memory of one reservation.
    private const int GroupBytes = 128 * 1024;

    private List<PendingMessage>? _messages;

    /// <summary>True if the connection must await <see cref="SendAsync"/> before it writes responses.</summary>
    public bool HasWork => _messages is not null;

    /// <summary>Adds a message that must be sent.</summary>
    public void Add(PendingMessage message) => (_messages ??= []).Add(message);

    /// <summary>Sends the added messages and sets their receiver counts.</summary>
    /// <exception cref="OperationCanceledException">The connection has ended.</exception>
    public async Task SendAsync()
    {
        var (messages, server, cpu) = (_messages ?? [], connection.Server, connection.Cpu);
        _messages = null;
        for (int start = 0, end; start < messages.Count; start = end)
        {
            if (start > 0 && cpu.IsInDebt)
                await cpu.PayDebtAsync();
            var bytes = 0L;
            for (end = start; end < messages.Count && bytes < GroupBytes; end++)
                bytes += messages[end].Message.Size;
            var configuration = server.Node.Configuration;
            var nodes = configuration.Placement?.Map.LiveCells.Sum(cell => cell.Members.Count()) ?? configuration.Members.Count;
            cpu.ChargeForwarding(bytes * (nodes - 1));
            var flow = connection.Session.Flow;
            await server.PublishReservations.TryAcquireAsync(flow, bytes, Timeout.InfiniteTimeSpan, connection.Terminated);
            await SendGroupAsync(messages[start..end], flow.Principal, bytes).WaitAsync(connection.Terminated);
        }
    }

    // The reservation outlives a connection that ends, so that reconnecting does not increase the number of queued messages.
    private async Task SendGroupAsync(List<PendingMessage> group, string user, long reservedBytes)
    {
        var (server, startedAt) = (connection.Server, Stopwatch.GetTimestamp());
        try
        {
            var publication = new Publication(user, group.ConvertAll(pending => pending.Message));
            server.Node.Publish(publication);
            var localDelivery = server.Channels.DeliverAsync(user, publication.Messages);
            connection.Cpu.Charge(startedAt);
            var (local, remote) = (await localDelivery, await publication.Task);
            for (var i = 0; i < group.Count; i++)
                group[i].Receivers = local[i] + remote[i];
        }
        finally
        {
            server.PublishReservations.Release(user, reservedBytes);
        }
    }
}
