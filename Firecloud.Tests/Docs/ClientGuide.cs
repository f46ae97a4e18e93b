// Contains the code samples of the client guide and of the client package's README. The code between the markers of a page must
// appear verbatim on that page. ClientGuideTests runs the samples.
using Firecloud.Client;
using Microsoft.Extensions.Logging;

namespace Firecloud.Tests.Docs;

internal static class ClientGuide
{
    public static async Task RunReadmeAsync(string connectionString)
    {
        // Start of the code sample in Firecloud.Client/README.md.
        await using var store = await FirecloudClient.ConnectAsync(connectionString);

        await store.PutAsync("greeting", "hello", Expiry.After(TimeSpan.FromMinutes(5))); // Throws if the write fails.
        var entry = await store.GetAsync("greeting"); // Returns null if the key does not exist.
        Console.WriteLine(entry?.Text);

        await using (var held = await store.LockAsync("report"))
            Console.WriteLine($"acquired the lock with fencing token {held.FencingToken}");

        await foreach (var key in store.KeysAsync("gre"))
            Console.WriteLine(key);
        // End of the code sample in Firecloud.Client/README.md.
    }

    public static async Task<string?> ConnectAsync(string connectionString, ILoggerFactory loggerFactory)
    {
        // Start of the code sample in client.md.
        var options = new FirecloudClientOptions { LoggerFactory = loggerFactory };
        await using var client = await FirecloudClient.ConnectAsync(connectionString, options);

        await client.PutAsync("greeting", "hello");
        var entry = await client.GetAsync("greeting"); // Returns null if the key does not exist.
        return entry?.Text;
        // End of the code sample in client.md.
    }

    public static async Task<string> SaveAsync(IFirecloudClient client, string key)
    {
        // Start of the code sample in client.md.
        try
        {
            await client.PutAsync(key, "paid");
            return "saved";
        }
        catch (FirecloudRefusedException e)
        {
            return $"not saved ({e.Reason})";
        }
        catch (FirecloudOutcomeUnknownException)
        {
            return "possibly saved";
        }
        // End of the code sample in client.md.
    }

    public static async Task<string> SaveWithoutExceptionsAsync(IFirecloudClient client, string key)
    {
        // Start of the code sample in client.md.
        return await client.PutAsync(key, "paid").AsResult() switch
        {
            Done<EntryVersion> => "saved",
            Refused<EntryVersion> refused => $"not saved ({refused.Reason})",
            _ => "possibly saved",
        };
        // End of the code sample in client.md.
    }

    public static async Task<Entry?> ReadWithTimeoutAsync(IFirecloudClient client, CancellationToken cancellationToken)
    {
        // Start of the code sample in client.md.
        var entry = await client.WithTimeout(TimeSpan.FromSeconds(30)).GetAsync("summary", cancellationToken);
        // End of the code sample in client.md.
        return entry;
    }

    public static async Task<Entry?> ExpireAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        await client.PutAsync("token", "first", Expiry.After(TimeSpan.FromHours(1)));
        await client.PutAsync("token", "second", Expiry.Keep); // Without Expiry.Keep, the key would never expire.

        await client.PutAsync("session", "ada", Expiry.Sliding(TimeSpan.FromMinutes(20)));
        var session = await client.GetAndRenewAsync("session"); // Restarts the 20 minutes. GetAsync does not.
        // End of the code sample in client.md.
        return session;
    }

    public static async Task<bool> TakeOwnershipAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        var owner = await client.GetAsync("owner");
        var result = await client.CompareAndSetAsync("owner", owner?.Version ?? EntryVersion.None, "ada");
        return result.Swapped; // False if another client has changed the key since the get.
        // End of the code sample in client.md.
    }

    public static async Task<Entry?> AdvanceJobAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        static EntryChange Advance(Entry? job) =>
            job?.Text switch
            {
                "queued" => EntryChange.Set("running"),
                "finished" => EntryChange.Delete,
                _ => EntryChange.None,
            };

        var updated = await client.UpdateAsync("job:7", Advance); // Returns the entry after the update, or null.
        // End of the code sample in client.md.
        return updated;
    }

    public static async Task<bool> IsCallAllowedAsync(IFirecloudClient client, string user)
    {
        // Start of the code sample in client.md.
        var calls = await client.IncrementAsync($"calls:{user}", 1, Expiry.After(TimeSpan.FromMinutes(1)));
        return calls <= 100;
        // End of the code sample in client.md.
    }

    public static async Task<string> UseHashAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        await client.HashSetAsync("user:42", "name", "Ada");
        await client.HashIncrementAsync("user:42", "logins");
        var user = await client.HashGetAllAsync("user:42");
        return $"{user["name"].Text}, logins: {user["logins"].Text}";
        // End of the code sample in client.md.
    }

    public static async Task<bool> UseJsonAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        await client.PutJsonAsync("order:1", new Order("new", Items: 3));
        await client.UpdateJsonAsync<Order>("order:1", order => order! with { State = "paid" });

        var paid = await client.GetJsonAsync<Order>("order:1");
        var result = await client.CompareAndSetJsonAsync("order:1", paid!.Version, paid.Value with { State = "shipped" });
        // End of the code sample in client.md.
        return result.Swapped;
    }

    public static async Task UseViewsAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        var tenant = client.WithPrefix("t/acme/");
        var orders = tenant.WithPrefix("orders/").As<Order>();
        await orders.PutAsync("1", new Order("new", Items: 3)); // Writes the key t/acme/orders/1.
        await tenant.TransactAsync(async tx => tx.Put("order count", $"{await orders.In(tx).CountAsync()}"));
        // End of the code sample in client.md.
    }

    public static async Task<bool> UseVersionAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        var version = await client.PutAsync("page", "draft");
        var etag = version.ToString(); // Send this string to the browser, which returns it with the next edit.
        var result = await client.CompareAndSetAsync("page", EntryVersion.Parse(etag), "final");
        // End of the code sample in client.md.
        return result.Swapped;
    }

    public static async Task<(IReadOnlyList<Entry?> Entries, int Deleted)> UseBatchesAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        await client.PutManyAsync([new("a", "1"), new("b", "2")]);
        var entries = await client.GetManyAsync(["a", "b", "c"]); // The third entry is null.
        var deleted = await client.DeleteManyAsync(["a", "b", "c"]); // Returns 2, the number of keys that existed.
        // End of the code sample in client.md.
        return (entries, deleted);
    }

    public static async Task<long> ScanAsync(IFirecloudClient client)
    {
        // Start of the code sample in client.md.
        await foreach (var (key, entry) in client.EntriesAsync(KeyRange.Prefix("event:") with { IsReverse = true }, limit: 10))
            Console.WriteLine($"{key}: {entry.Text}"); // The ten highest keys, in descending order.

        var inMarch = await client.CountAsync(KeyRange.Between("event:2026-03", "event:2026-04"));
        // End of the code sample in client.md.
        return inMarch;
    }

    public static async Task<(int Count, string? Cursor)> ReadPageAsync(IFirecloudClient client, string? cursor)
    {
        // Start of the code sample in client.md.
        var events = KeyRange.Prefix("event:");
        var page = await client.GetPageAsync(events with { After = cursor }, limit: 2); // The first cursor is null.
        return (page.Entries.Count, page.Cursor); // The cursor of the last page is null.
        // End of the code sample in client.md.
    }

    internal sealed record Order(string State, int Items);
}
