namespace Firecloud.Bench.Load;

/// <summary>The operations that the range benchmark performs on a store.</summary>
internal interface IRangeClient
{
    /// <summary>The page size that leaves the paging to the store and its client library.</summary>
    const int NoLimit = 0;

    /// <summary>Gets the page sizes (keys per request) to try for a large range read. The best result is reported.</summary>
    IReadOnlyList<int> PageSizes { get; }

    /// <summary>Writes consecutive entries of <see cref="PrefixedKeys.Data"/>.</summary>
    Task LoadAsync(int first, int count);

    /// <summary>Reads the keys and values under a prefix, and passes them to the verifier.</summary>
    Task ReadAsync(string prefix, int pageSize, RangeVerifier verifier);

    /// <summary>Counts the keys under a prefix.</summary>
    Task<long> CountAsync(string prefix);

    /// <summary>Starts a watch on a prefix, passes the existing entries to the verifier, and stops the watch.</summary>
    /// <returns>The time until the existing entries were delivered and the watch was established.</returns>
    Task<TimeSpan> WatchAsync(string prefix, RangeVerifier verifier);
}

/// <summary>A store under test that can read keys in order.</summary>
internal interface IRangeStore : IBenchmarkStore
{
    /// <summary>Returns a client, which is valid until the store is paused. The store owns the connection.</summary>
    Task<IRangeClient> ConnectRangesAsync();
}
