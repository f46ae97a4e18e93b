namespace Firecloud.Bench.Load;

/// <summary>The operation that a benchmark call performs.</summary>
internal enum Kind : byte
{
    Get,
    Put,
}

/// <summary>Receives the completion of benchmark calls.</summary>
internal interface ICaller
{
    /// <summary>
    /// Called once for each started call, on any thread. The implementation may reuse the call object for another operation.
    /// </summary>
    /// <param name="call">The call that completed.</param>
    /// <param name="succeeded">
    /// True if the call succeeded. False if the call was refused, had an unknown outcome or returned a wrong result.
    /// </param>
    void OnCompleted(Call call, bool succeeded);
}

/// <summary>An in-flight benchmark operation. The object is reused for the next operation.</summary>
internal sealed class Call(ICaller caller)
{
    public Kind Kind { get; set; }

    /// <summary>Gets or sets the zero-based index of the key.</summary>
    public int Key { get; set; }

    /// <summary>
    /// Gets or sets the call's start time as a Stopwatch timestamp. A fixed-rate load uses the scheduled start time.
    /// </summary>
    public long StartTimestamp { get; set; }

    /// <summary>Gets or sets a human-readable description of the failure, or null if none is available.</summary>
    public string? FailureReason { get; set; }

    public void Complete(bool succeeded) => caller.OnCompleted(this, succeeded);
}

/// <summary>A client connection to a store under test. Implementations must be thread-safe.</summary>
internal interface IConnection : IAsyncDisposable
{
    /// <summary>Starts a call without waiting for it. The completion is reported to the call's <see cref="ICaller"/>.</summary>
    void Send(Call call);
}
