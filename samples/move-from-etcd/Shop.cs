using Firecloud.Client;

namespace MoveFromEtcd;

internal sealed record Order(string Id, string Item);

/// <summary>A service with a registry, a leader, an outbox and a work queue.</summary>
internal sealed class Shop(IFirecloudClient client, string name)
{
    private static readonly TimeSpan Lease = TimeSpan.FromSeconds(3);

    private readonly TypedClient<Order> _orders = client.WithPrefix("orders/").As<Order>();
    private readonly FirecloudLog<Order> _outbox = client.GetLog("outbox", new() { MaxAge = TimeSpan.FromDays(7) }).As<Order>();
    private readonly FirecloudQueue<Order> _mail = client.GetQueue("mail", new() { VisibilityTimeout = Lease }).As<Order>();
    private Order? _unconfirmed;

    public async Task RegisterAsync(CancellationToken token)
    {
        await using var lease = await client.GrantLeaseAsync(Lease, cancellationToken: token);
        await client.PutAsync($"services/{name}", Environment.MachineName, Expiry.With(lease), token);
        using var registered = CancellationTokenSource.CreateLinkedTokenSource(lease.Lost, token);
        await Task.Delay(Timeout.Infinite, registered.Token);
    }

    public async Task LeadAsync(CancellationToken token)
    {
        await using var leadership = await client.LockAsync("leader", new LockOptions { Lease = Lease }, token);
        await client.PutAsync("leader", name, Expiry.With(leadership), token);
        using var leading = CancellationTokenSource.CreateLinkedTokenSource(leadership.Lost, token);
        await RelayAsync(leading.Token);
    }

    public async Task FollowLeaderAsync(CancellationToken token)
    {
        await foreach (var change in client.WatchKeyAsync("leader", cancellationToken: token))
        {
            if (change.Entry is { } leader)
                Console.WriteLine($"The leader is {leader.Text}.");
        }
    }

    public async Task TakeOrdersAsync(CancellationToken token)
    {
        using var customers = new PeriodicTimer(TimeSpan.FromMilliseconds(100));
        while (await customers.WaitForNextTickAsync(token))
        {
            _unconfirmed ??= new Order($"{Guid.CreateVersion7()}", "tea");
            if (await PlaceAsync(_unconfirmed, token))
                Console.WriteLine($"Placed {_unconfirmed.Id}");
            _unconfirmed = null;
        }
    }

    public async Task SendMailAsync(CancellationToken token)
    {
        await foreach (var job in _mail.ConsumeAsync(token))
        {
            // A job can be delivered again, so its effect must be safe to repeat.
            await client.TryAddAsync($"sent/{job.Value.Id}", job.Id, cancellationToken: token);
            await job.AcknowledgeAsync(token);
        }
    }

    private async Task<bool> PlaceAsync(Order order, CancellationToken token)
    {
        return await client.TransactAsync(
            async tx =>
            {
                if (await _orders.In(tx).GetAsync(order.Id) is not null)
                    return true; // An attempt with an unknown outcome has placed the order.
                if (await tx.GetAsync("closed") is not null)
                    return false;
                _orders.In(tx).Put(order.Id, order);
                tx.Append(_outbox, order);
                return true;
            },
            token
        );
    }

    // The position changes together with the queue, so each entry becomes one job, even if two leaders overlap.
    private async Task RelayAsync(CancellationToken token)
    {
        var position = (await client.GetAsync("relayed", token))?.Text;
        await foreach (var entry in _outbox.ReadAsync(after: position, token))
        {
            var isNext = await client.TransactAsync(
                async tx =>
                {
                    if ((await tx.GetAsync("relayed"))?.Text != position)
                        return false;
                    tx.Enqueue(_mail, entry.Value);
                    tx.Put("relayed", entry.Position);
                    return true;
                },
                token
            );
            if (!isNext)
                return;
            position = entry.Position;
        }
    }
}
