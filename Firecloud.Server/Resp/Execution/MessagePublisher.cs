using Firecloud.Protocol.PubSub;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A message that a PUBLISH command will send, together with its receiver count.</summary>
/// <param name="client">The connection that has received the command.</param>
/// <param name="message">The message.</param>
internal sealed class PendingMessage(IClientContext client, ChannelMessage message)
{
    public IClientContext Client => client;

    public ChannelMessage Message => message;

    /// <summary>Gets or sets the number of receivers in the cluster, or null if they have not been counted.</summary>
    public int? Receivers { get; set; }
}

/// <summary>Sends the messages that a committed transaction has published to the subscribers on all nodes.</summary>
internal static class MessagePublisher
{
    // Messages are sent in batches of about this size, which bounds the processing time and the memory reserved for each batch.
    private const int PartBytes = 128 * 1024;

    /// <summary>Sends the messages of one user in order, and sets their receiver counts.</summary>
    public static async Task SendAsync(ServerContext server, List<PendingMessage> messages)
    {
        var nodes = server.Node.Configuration.Placement.Map.LiveCells.Sum(cell => cell.Members.Count());
        for (int start = 0, end; start < messages.Count; start = end)
        {
            var first = messages[start].Client;
            var bytes = 0L;
            for (end = start; end < messages.Count && bytes < PartBytes; end++)
                bytes += messages[end].Message.Size;
            if (!await TryReserveAsync(first, bytes))
            {
                messages.RemoveRange(0, start);
                messages.RemoveAll(message => message.Client == first);
                end = 0;
                continue;
            }
            var part = messages[start..end];
            part.ForEach(pending => pending.Client.Account.ChargeForwarding(pending.Message.Size * (nodes - 1L)));
            await SendPartAsync(server, part, first, bytes);
        }
    }

    // Waits for memory to send messages. Returns false if the connection closes first, so that a client cannot pile up waiting
    // messages by reconnecting.
    private static async Task<bool> TryReserveAsync(IClientContext client, long bytes)
    {
        try
        {
            await client.Account.PayDebtAsync();
            var pool = client.Server.Memory.PublishReservations;
            return await pool.TryAcquireAsync(client.Account.Flow, bytes, Timeout.InfiniteTimeSpan, client.Account.Terminated);
        }
        catch (OperationCanceledException)
        {
            return false;
        }
    }

    private static async Task SendPartAsync(ServerContext server, List<PendingMessage> part, IClientContext payer, long bytes)
    {
        var user = payer.Account.Flow.Principal;
        var step = payer.Account.BeginStep();
        try
        {
            var publication = new Publication(user, part.ConvertAll(pending => pending.Message));
            server.Node.Publish(publication);
            var localDelivery = server.Channels.DeliverAsync(user, publication.Messages);
            step.End();
            var local = await localDelivery;
            var remote = await publication.Task;
            for (var i = 0; i < part.Count; i++)
                part[i].Receivers = local[i] + remote[i];
        }
        finally
        {
            server.Memory.PublishReservations.Release(user, bytes);
        }
    }
}
