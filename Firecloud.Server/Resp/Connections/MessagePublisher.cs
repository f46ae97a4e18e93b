using System.Diagnostics;
using Firecloud.Protocol.PubSub;

namespace Firecloud.Server.Resp.Connections;

/// <summary>A message of a PUBLISH command, with its result.</summary>
/// <param name="connection">The connection that has received the command.</param>
/// <param name="message">The message.</param>
internal sealed class PendingMessage(RespConnection connection, ChannelMessage message)
{
    public RespConnection Connection => connection;

    public ChannelMessage Message => message;

    /// <summary>Gets or sets the number of receivers in the cluster, or null if the message has not been sent.</summary>
    public int? Receivers { get; set; }
}

/// <summary>Sends the messages of a committed group to the subscribers at all nodes.</summary>
internal static class MessagePublisher
{
    // Messages are sent in parts of about this size, which bounds the time of one step and the memory of one reservation.
    private const int PartBytes = 128 * 1024;

    /// <summary>Sends the messages of one user in order, and sets their receiver counts.</summary>
    public static async Task SendAsync(RespServer server, List<PendingMessage> messages)
    {
        var nodes = server.Node.Configuration.Placement.Map.LiveCells.Sum(cell => cell.Members.Count());
        for (int start = 0, end; start < messages.Count; start = end)
        {
            var (first, bytes) = (messages[start].Connection, 0L);
            for (end = start; end < messages.Count && bytes < PartBytes; end++)
                bytes += messages[end].Message.Size;
            if (!await TryReserveAsync(first, bytes))
            {
                messages.RemoveRange(0, start);
                messages.RemoveAll(message => message.Connection == first);
                end = 0;
                continue;
            }
            var part = messages[start..end];
            part.ForEach(pending => pending.Connection.Cpu.ChargeForwarding(pending.Message.Size * (nodes - 1L)));
            await SendPartAsync(server, part, first, bytes);
        }
    }

    // A connection that has ended does not wait, so that reconnecting does not increase the number of queued messages.
    private static async Task<bool> TryReserveAsync(RespConnection connection, long bytes)
    {
        try
        {
            if (connection.Cpu.IsInDebt)
                await connection.Cpu.PayDebtAsync();
            var pool = connection.Server.PublishReservations;
            return await pool.TryAcquireAsync(connection.Session.Flow, bytes, Timeout.InfiniteTimeSpan, connection.Terminated);
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    private static async Task SendPartAsync(RespServer server, List<PendingMessage> part, RespConnection payer, long bytes)
    {
        var (user, startedAt) = (payer.Session.Flow.Principal, Stopwatch.GetTimestamp());
        try
        {
            var publication = new Publication(user, part.ConvertAll(pending => pending.Message));
            server.Node.Publish(publication);
            var localDelivery = server.Channels.DeliverAsync(user, publication.Messages);
            payer.Cpu.Charge(startedAt);
            var (local, remote) = (await localDelivery, await publication.Task);
            for (var i = 0; i < part.Count; i++)
                part[i].Receivers = local[i] + remote[i];
        }
        finally
        {
            server.PublishReservations.Release(user, bytes);
        }
    }
}
