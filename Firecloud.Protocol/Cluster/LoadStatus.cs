namespace Firecloud.Protocol.Cluster;

/// <summary>The sources of a node's load during a recent interval of a few seconds.</summary>
/// <param name="Users">The users with the most requests or the longest total duration.</param>
/// <param name="Commands">The commands with the most requests or the longest total duration.</param>
/// <param name="Keys">The keys with the most requests or the longest total duration, estimated from a sample.</param>
/// <param name="SlowRequests">The slowest recent request of each user and command, slowest first.</param>
internal sealed record LoadStatus(
    IReadOnlyList<LoadEntry> Users,
    IReadOnlyList<LoadEntry> Commands,
    IReadOnlyList<LoadEntry> Keys,
    IReadOnlyList<SlowRequest> SlowRequests
)
{
    /// <summary>The maximum number of entries that each list selects by request rate, and of slow requests.</summary>
    public const int MaxEntries = 10;

    public static LoadStatus Empty { get; } = new([], [], [], []);

    /// <summary>Combines the load of several nodes.</summary>
    public static LoadStatus Merge(IReadOnlyList<LoadStatus> nodes) =>
        new(
            SelectBusiest(nodes.SelectMany(node => node.Users)),
            SelectBusiest(nodes.SelectMany(node => node.Commands)),
            SelectBusiest(nodes.SelectMany(node => node.Keys)),
            SelectSlowest(nodes.SelectMany(node => node.SlowRequests))
        );

    /// <summary>Adds up the entries with the same name, and returns the busiest ones in descending order of their rate.</summary>
    public static LoadEntry[] SelectBusiest(IEnumerable<LoadEntry> entries)
    {
        var totals = entries
            .GroupBy(entry => entry.Name)
            .Select(same => new LoadEntry(same.Key, same.Sum(entry => entry.PerSecond), same.Sum(entry => entry.MsPerSecond)))
            .Where(total => total.PerSecond > 0)
            .OrderByDescending(total => total.PerSecond)
            .ToList();
        var longest = totals.OrderByDescending(total => total.MsPerSecond).Take(MaxEntries / 2).ToHashSet();
        return [.. totals.Where((total, rank) => rank < MaxEntries || longest.Contains(total))];
    }

    /// <summary>Returns the slowest request per user, command and script, because one slow request delays many others.</summary>
    public static SlowRequest[] SelectSlowest(IEnumerable<SlowRequest> requests) =>
        [
            .. requests
                .OrderByDescending(request => request.DurationMicros + request.RunMicros)
                .DistinctBy(request => (request.User, request.Command, request.Script))
                .Take(MaxEntries)
                .OrderByDescending(request => request.DurationMicros),
        ];
}

/// <summary>The load of one user, command or key.</summary>
/// <param name="Name">The name, with special characters escaped.</param>
/// <param name="PerSecond">The number of requests per second.</param>
/// <param name="MsPerSecond">The total duration of those requests, in milliseconds.</param>
internal sealed record LoadEntry(string Name, double PerSecond, double MsPerSecond);

/// <summary>An entry of the slow log. It contains no values.</summary>
/// <param name="Id">A number that increases with each entry of the node.</param>
/// <param name="AtMs">The time at which the request ended, in Unix milliseconds.</param>
/// <param name="DurationMicros">The time from the start of the request to its response.</param>
/// <param name="RunMicros">The part of the duration in which a script or an operation on a collection ran.</param>
/// <param name="User">The name of the user.</param>
/// <param name="Client">The address of the client.</param>
/// <param name="ClientName">The name that a Redis client has given its connection, or an empty string.</param>
/// <param name="Command">The name of the command.</param>
/// <param name="Script">The SHA-1 hash of the script, or null.</param>
/// <param name="Key">The escaped start of the first key, or null.</param>
internal sealed record SlowRequest(
    long Id,
    long AtMs,
    long DurationMicros,
    long RunMicros,
    string User,
    string Client,
    string ClientName,
    string Command,
    string? Script,
    string? Key
);
