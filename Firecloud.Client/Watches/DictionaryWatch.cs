using System.Collections.ObjectModel;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Threading.Channels;

namespace Firecloud.Client.Watches;

/// <summary>
/// Reads a snapshot of a prefix after its keys have changed. The events themselves cannot be applied to a dictionary, because
/// nothing marks the last event of a transaction.
/// </summary>
internal static class DictionaryWatch
{
    // The pause after a read combines the changes of a burst, and limits the share of the time that a large prefix is being read.
    private const int PauseFactor = 4;
    private const double MinPauseMs = 100;
    private const double MaxPauseMs = 2000;

    public static async IAsyncEnumerable<IReadOnlyDictionary<StoreKey, Entry>> RunAsync(
        IAsyncEnumerable<WatchEvent> changes,
        PrefixSnapshots snapshots,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var signal = Channel.CreateBounded<bool>(1);
        var watch = SignalAsync(changes, signal.Writer, stop.Token);
        try
        {
            IReadOnlyList<KeyValuePair<StoreKey, Entry>>? previous = null;
            // The first signal is the start of the watch, so every change after the first snapshot causes another one.
            await foreach (var _ in signal.Reader.ReadAllAsync(cancellationToken).ConfigureAwait(false))
            {
                var startedAt = Stopwatch.GetTimestamp();
                var entries = await snapshots.ReadAsync(cancellationToken).ConfigureAwait(false);
                var readMs = Stopwatch.GetElapsedTime(startedAt).TotalMilliseconds;
                var pause = Task.Delay((int)Math.Clamp(PauseFactor * readMs, MinPauseMs, MaxPauseMs), stop.Token);
                if (previous is null || !PrefixSnapshots.AreEqual(previous, entries))
                    yield return new ReadOnlyDictionary<StoreKey, Entry>(new OrderedDictionary<StoreKey, Entry>(entries));
                previous = entries;
                await pause.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                cancellationToken.ThrowIfCancellationRequested();
            }
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
            await watch.ConfigureAwait(false);
        }
    }

    private static async Task SignalAsync(
        IAsyncEnumerable<WatchEvent> changes,
        ChannelWriter<bool> signal,
        CancellationToken stop
    )
    {
        try
        {
            await foreach (var _ in changes.WithCancellation(stop).ConfigureAwait(false))
                signal.TryWrite(true);
            signal.Complete();
        }
#pragma warning disable CA1031 // The reader of the signal rethrows the exception.
        catch (Exception e)
#pragma warning restore CA1031
        {
            signal.Complete(e);
        }
    }
}
