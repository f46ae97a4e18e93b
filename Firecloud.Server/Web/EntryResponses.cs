using Firecloud.Client;
using Firecloud.Server.Shared;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.Server.Web;

/// <summary>Makes the responses that are expensive to encode wait for their user's turn in the work queue.</summary>
internal static class EntryResponses
{
    private const int MaxInlineHashBytes = 2048;

    // The approximate time for converting one byte of a hash with small fields to JSON.
    private const int TicksPerHashByte = 1;

    /// <summary>Encodes and sends a response or an event that contains an entry.</summary>
    /// <param name="context">The request, whose user is charged.</param>
    /// <param name="entry">The entry, or null if there is none.</param>
    /// <param name="send">A function that encodes the entry before it first waits.</param>
    /// <exception cref="OperationCanceledException">The request was aborted while it was waiting.</exception>
    public static Task SendAsync(HttpContext context, Entry? entry, Func<Task> send) =>
        SendAsync(context, entry?.Type == EntryType.Hash ? entry.Value.Length : 0, send);

    /// <summary>Encodes and sends a response that contains any number of entries.</summary>
    /// <param name="context">The request, whose user is charged.</param>
    /// <param name="hashBytes">The total size of the hashes in the response, in bytes.</param>
    /// <param name="send">A function that encodes the entries before it first waits.</param>
    /// <exception cref="OperationCanceledException">The request was aborted while it was waiting.</exception>
    public static async Task SendAsync(HttpContext context, long hashBytes, Func<Task> send)
    {
        if (hashBytes <= MaxInlineHashBytes)
        {
            await send();
            return;
        }
        var work = context.RequestServices.GetRequiredService<FairWorkQueue>();
        if (!await work.TakeTurn(RequestAccount.Of(context).Flow, TimeSpan.FromTicks(hashBytes * TicksPerHashByte)))
            throw new OperationCanceledException();
        await send().ConfigureAwait(ConfigureAwaitOptions.ForceYielding); // Leaves the thread of the queue.
    }
}
