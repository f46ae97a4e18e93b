using System.Diagnostics;

namespace Firecloud.Client.Watches;

/// <summary>Separates the stalls of some cells from the stalls of a whole watch. This class is thread-safe.</summary>
/// <param name="onStall">The callback for the stalls during which no cell serves the watch.</param>
internal sealed class PartialStalls(Action<string>? onStall)
{
    // This threshold lies between a healthy cell's longest response interval (3 s) and the stall timeout (6 s).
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

    /// <summary>Returns the message of a partial stall that has not been returned yet, or null.</summary>
    public string? Take() => Interlocked.Exchange(ref _message, null);
}
