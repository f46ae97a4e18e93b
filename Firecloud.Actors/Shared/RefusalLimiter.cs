using System.Net;

namespace Firecloud.Actors.Shared;

/// <summary>
/// Limits the audit entries of refused requests, because a refusal costs the client almost nothing. Refusals above the limit are
/// counted, and their number is logged when the interval ends. This class is thread-safe.
/// </summary>
/// <param name="writer">The writer that receives the summaries.</param>
/// <param name="noun">The plural word for the requests in a summary, such as "writes".</param>
/// <param name="time">The clock that ends each interval, or null if the owner calls <see cref="EndInterval"/> itself.</param>
internal sealed class RefusalLimiter(AuditWriter writer, string noun, TimeProvider? time)
{
    /// <summary>The number of refusals of one principal that are logged individually in an interval.</summary>
    public const int MaxPerPrincipal = 100;

    /// <summary>The number of refusals before a login that are logged individually for one address in an interval.</summary>
    public const int MaxPerAddress = 10;

    /// <summary>
    /// The number of addresses that have their own limit in an interval. Further addresses share one limit.
    /// </summary>
    public const int MaxAddresses = 32;

    /// <summary>The length of an interval, in milliseconds.</summary>
    public const int IntervalMs = 10_000;

    // The configuration bounds the number of principals, so only the entries with an address need a limit.
    private readonly Dictionary<(string User, IPAddress? Source), (long Excess, object? LastAddress)> _refusals = [];
    private int _addresses;

    /// <summary>Counts a refusal, and returns true if it must be logged individually.</summary>
    /// <param name="user">The name of the principal.</param>
    /// <param name="clientAddress">The address of the client, as it appears in the log.</param>
    /// <param name="source">The normalized IP address of a client that has not logged in, and otherwise null.</param>
    public bool Admit(string user, object? clientAddress, IPAddress? source = null)
    {
        lock (_refusals)
        {
            if (_refusals.Count == 0 && time is not null)
                _ = EndIntervalLaterAsync(time);
            if (source is not null && !_refusals.ContainsKey((user, source)))
            {
                if (_addresses < MaxAddresses)
                    _addresses++;
                else
                    source = IPAddress.None;
            }
            var limit = source is null ? MaxPerPrincipal : MaxPerAddress;
            var excess = (_refusals.TryGetValue((user, source), out var entry) ? entry.Excess : -limit) + 1;
            _refusals[(user, source)] = (excess, clientAddress);
            return excess <= 0;
        }
    }

    /// <summary>Writes one entry for each principal or address with the number of its refusals that were not logged.</summary>
    public void EndInterval()
    {
        lock (_refusals)
        {
            foreach (var ((user, _), (excess, lastAddress)) in _refusals)
            {
                if (excess > 0)
                    writer.Write(user, lastAddress, AuditWriter.WasRefused, $"{excess} more {noun}", []);
            }
            _refusals.Clear();
            _addresses = 0;
        }
    }

    private async Task EndIntervalLaterAsync(TimeProvider clock)
    {
        await Task.Delay(TimeSpan.FromMilliseconds(IntervalMs), clock).ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        EndInterval();
    }
}
