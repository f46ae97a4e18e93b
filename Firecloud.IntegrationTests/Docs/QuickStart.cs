using Firecloud.Client;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>
/// The example from README.md. The code between the two marker comments must match the README, and ServingTests runs that code.
/// </summary>
internal static class QuickStart
{
    public static async Task RunAsync(string[] nodes)
    {
        // Start of the code sample in README.md.
        await using var store = await FirecloudClient.ConnectAsync(nodes);

        var version = await store.PutAsync("greeting", "hello"); // Throws if the write fails.
        var entry = await store.GetAsync("greeting"); // Returns null if the key does not exist.
        Console.WriteLine($"{entry?.Text}, version {version}");

        var visits = await store.IncrementAsync("visits");
        Console.WriteLine($"visit {visits}");
        // End of the code sample in README.md.
    }
}
