using Firecloud.Client;
using Firecloud.Server.Shared;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.Server.Web;

/// <summary>Makes expensive encoding and parsing wait for the user's turn in the work queue.</summary>
internal static class EntryResponses
{
    private const int MaxInlineStructuredBytes = 2048;

    // The approximate time for converting one byte of a hash, set or sorted set with small elements to JSON.
    private const int TicksPerStructuredByte = 1;

    /// <summary>Encodes and sends a response or an event that contains an entry.</summary>
    /// <param name="context">The request, whose user is charged.</param>
    /// <param name="entry">The entry, or null if there is none.</param>
    /// <param name="send">A function that encodes the entry before it first waits.</param>
    /// <exception cref="OperationCanceledException">The request was aborted while it was waiting.</exception>
    public static Task SendAsync(HttpContext context, Entry? entry, Func<Task> send) =>
        SendAsync(context, entry is { Type: not EntryType.String } ? entry.StoredBytes.Length : 0, send);

    /// <summary>Encodes and sends a response that contains any number of entries.</summary>
    /// <param name="context">The request, whose user is charged.</param>
    /// <param name="structuredBytes">The total size of the hashes, sets and sorted sets in the response, in bytes.</param>
    /// <param name="send">A function that encodes the entries before it first waits.</param>
    /// <exception cref="OperationCanceledException">The request was aborted while it was waiting.</exception>
    public static Task SendAsync(HttpContext context, long structuredBytes, Func<Task> send) =>
        RunAsync(context, GetEncodingCost(structuredBytes), send);

    /// <summary>
    /// Returns the approximate processor time for encoding hashes, sets and sorted sets of a total size, in bytes.
    /// </summary>
    public static TimeSpan GetEncodingCost(long structuredBytes) => TimeSpan.FromTicks(structuredBytes * TicksPerStructuredByte);

    /// <summary>Runs a computation at once if it is cheap, and otherwise in the turn of the request's user.</summary>
    /// <param name="context">The request, whose user is charged.</param>
    /// <param name="cost">The approximate processor time of the computation.</param>
    /// <param name="run">A function that performs the computation before it first waits.</param>
    /// <exception cref="OperationCanceledException">The request was aborted while it was waiting.</exception>
    public static async Task RunAsync(HttpContext context, TimeSpan cost, Func<Task> run)
    {
        if (cost <= GetEncodingCost(MaxInlineStructuredBytes))
        {
            await run();
            return;
        }
        var work = context.RequestServices.GetRequiredService<FairWorkQueue>();
        if (!await work.TakeTurn(RequestAccount.Of(context).Flow, cost))
            throw new OperationCanceledException();
        await run().ConfigureAwait(ConfigureAwaitOptions.ForceYielding); // Leaves the thread of the queue.
    }
}
