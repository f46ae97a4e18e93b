using Firecloud.Client;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>
/// The example from README.md. The code between the two marker comments must match the README, and ServingTests runs that code.
/// </summary>
internal static class QuickStart
{
    public static async Task RunAsync(string[] nodes)
    {
        // Start of the code sample in README.
        await using var store = await FirecloudClient.ConnectAsync(nodes);

        var version = (await store.PutAsync("greeting", "hello")).Result; // Result throws if the operation failed.
        var entry = (await store.GetAsync("greeting")).Result;
        Console.WriteLine($"{entry?.Text}, version {version}");

        switch (await store.IncrementAsync("visits"))
        {
            case Done<long> visits:
                Console.WriteLine($"visit {visits.Value}");
                break;
            case Refused<long> refused:
                Console.WriteLine($"not counted: {refused.Message}");
                break;
            case Unknown<long> unknown:
                Console.WriteLine($"perhaps counted: {unknown.Message}");
                break;
        }
        // End of the code sample in README.
    }
}
