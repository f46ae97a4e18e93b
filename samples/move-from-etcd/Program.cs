// Runs one instance of a shop. Start several, and kill any of them: the others take over, and every order gets its mail.
// The arguments are a connection string and the name of the instance.
using Firecloud.Client;
using MoveFromEtcd;

using var stop = new CancellationTokenSource();
Console.CancelKeyPress += (_, press) =>
{
    press.Cancel = true;
    stop.Cancel();
};

await using var client = await FirecloudClient.ConnectAsync(args is [var nodes, ..] ? nodes : "127.0.0.1:8808");
var shop = new Shop(client.WithPrefix("shop/"), args is [_, var name] ? name : $"shop-{Environment.ProcessId}");
await Task.WhenAll(
    KeepRunningAsync(shop.RegisterAsync),
    KeepRunningAsync(shop.FollowLeaderAsync),
    KeepRunningAsync(shop.LeadAsync),
    KeepRunningAsync(shop.TakeOrdersAsync),
    KeepRunningAsync(shop.SendMailAsync)
);

// Every task of the shop is safe to start again, after a lost lease and after an operation that failed or has an unknown outcome.
async Task KeepRunningAsync(Func<CancellationToken, Task> run)
{
    while (!stop.IsCancellationRequested)
    {
        try
        {
            await run(stop.Token);
        }
        catch (Exception e) when (e is FirecloudException or OperationCanceledException)
        {
            Console.WriteLine($"{run.Method.Name} has stopped: {e.Message}");
            await Task.Delay(200);
        }
        catch
        {
            await stop.CancelAsync(); // An error that a retry cannot cure, such as a trimmed log, ends the instance.
            throw;
        }
    }
}
