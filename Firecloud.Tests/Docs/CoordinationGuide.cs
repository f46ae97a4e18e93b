using Firecloud.Client;

namespace Firecloud.Tests.Docs;

/// <summary>The code samples of the guides on leases, logs and queues.</summary>
internal static class CoordinationGuide
{
    public static async Task<FirecloudLog<OrderChanged>> PayAsync(IFirecloudClient client, int id)
    {
        // Start of the code sample in log.md.
        var events = client.GetLog("orders:events", new LogOptions { MaxAge = TimeSpan.FromDays(7) }).As<OrderChanged>();
        await client.TransactAsync(async tx =>
        {
            var before = (await tx.GetAsync($"order/{id}"))?.Text;
            tx.Put($"order/{id}", "paid");
            tx.Append(events, new OrderChanged(id, before, "paid"));
        });
        // End of the code sample in log.md.
        return events;
    }

    public static async Task ReadAsync(
        IFirecloudClient client,
        FirecloudLog<OrderChanged> events,
        Func<OrderChanged, ValueTask> handle,
        CancellationToken cancellationToken
    )
    {
        // Start of the code sample in log.md.
        var saved = (await client.GetAsync("orders:position", cancellationToken))?.Text;
        await foreach (var entry in events.ReadAsync(after: saved, cancellationToken))
        {
            await handle(entry.Value);
            await client.PutAsync("orders:position", entry.Position, cancellationToken: cancellationToken);
        }
        // End of the code sample in log.md.
    }

    public static async Task WorkAsync(
        IFirecloudClient client,
        Func<Mail, ValueTask> send,
        Action<string> log,
        CancellationToken cancellationToken
    )
    {
        // Start of the code sample in queue.md.
        var mail = client.GetQueue("mail").As<Mail>();
        await mail.EnqueueAsync(new Mail("ada@example.com", "Welcome"), cancellationToken);

        await foreach (var job in mail.ConsumeAsync(cancellationToken))
        {
            try
            {
                if (job.DeliveryCount <= 5)
                    await send(job.Value);
                else
                    await client.GetQueue("mail:failed").EnqueueAsync(job.RawValue, cancellationToken);
                await job.AcknowledgeAsync(cancellationToken);
            }
            catch (Exception e) when (!cancellationToken.IsCancellationRequested)
            {
                log($"The job {job.Id} has failed, and will be delivered again: {e.Message}");
            }
        }
        // End of the code sample in queue.md.
    }

    internal sealed record OrderChanged(int Id, string? Before, string After);

    internal sealed record Mail(string To, string Subject);
}
