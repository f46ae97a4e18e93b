using System.Diagnostics;

namespace Firecloud.Client.Watches;

/// <summary>
/// Distinguishes a partial stall, in which only some cells (replica groups) stop responding to a watch, from a stall of the whole
/// watch. This class is thread-safe.
/// </summary>
/// <param name="onStall">The callback to invoke when no cell serves the watch.</param>
internal sealed class PartialStalls(Action<string>? onStall)
{
    // A stall is partial if any cell has responded within this time. The value lies between a healthy cell's longest response
    // interval (3 s) and the stall timeout (6 s).
    private static readonly TimeSpan MaxSilence = TimeSpan.FromSeconds(5);

    private long _servedAt;
    private string? _message;

    /// <summary>Records that some cell has just served the watch.</summary>
    public void OnServed() => Volatile.Write(ref _servedAt, Stopwatch.GetTimestamp());

    public void OnStall(string message)
    {
        if (Volatile.Read(ref _servedAt) is not 0 and var servedAt && Stopwatch.GetElapsedTime(servedAt) < MaxSilence)
            Volatile.Write(ref _message, message);
        else
            onStall?.Invoke(message);
    }

    /// <summary>Returns and clears the pending error message about stalled cells, or returns null if there is none.</summary>
    public string? Take() => Interlocked.Exchange(ref _message, null);
}
