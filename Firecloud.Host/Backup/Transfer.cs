using System.Collections;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Copies the keys of a source to a target. See "Transfers" in docs/internals/backups.md.</summary>
/// <param name="source">The source.</param>
/// <param name="target">The target.</param>
/// <param name="stop">A token that cancels the transfer.</param>
internal sealed class Transfer(ITransferSource source, ITransferTarget target, CancellationToken stop) : IDisposable
{
    private readonly Spool _records = new();
    private readonly Spool _findings = new();
    private readonly Spool _extraKeys = new();
    private readonly long[] _counts = new long[Enum.GetValues<KeyStatus>().Length];

    // One bit per source key, which is set if the key must be written. Null if no comparison has run.
    private BitArray? _selected;
    private uint _highestEpoch;
    private long _totalBytes;

    /// <summary>Gets the number of records that have been passed to the target.</summary>
    public long WrittenRecords { get; private set; }

    /// <summary>Gets the number of keys that the comparison has selected for writing.</summary>
    public long SelectedKeys => Count(KeyStatus.Missing) + (target.KeepsExistingKeys ? 0 : Count(KeyStatus.Different));

    /// <summary>Returns the number of keys for which the comparison had the given result.</summary>
    public long Count(KeyStatus status) => _counts[(int)status];

    /// <summary>Validates the source without comparing it, so that invalid input fails before anything is written.</summary>
    public Task CheckAsync(IProgress<BulkProgress>? progress) =>
        ReadAsync(source, "check", progress, each => Measure(each.Record));

    /// <summary>Buffers the source, compares it with the target, and selects the keys to write.</summary>
    public async Task CompareAsync(SizeLimits limits, TimeProvider time, IProgress<BulkProgress>? progress)
    {
        using EntrySorter sourceKeys = new(),
            targetKeys = new(),
            unsupported = new();
        using var builder = new KeySummary.Builder();
        var position = 0;
        string? error = null;
        await ReadAsync(source, "check", progress, AddSource).ConfigureAwait(false);
        _selected = new BitArray(position);
        await ReadAsync(target, "compare", progress, AddTarget).ConfigureAwait(false);
        foreach (var entry in unsupported.Read())
            Report(KeyStatus.Unsupported, entry.Key, Encoding.UTF8.GetString(entry.Value));
        Merge(sourceKeys, targetKeys, time.GetUtcNow().ToUnixTimeMilliseconds());

        KeySummary? Summarize(SourceRecord each)
        {
            error = (each.Record.Offset == 0 ? null : error) ?? each.GetError(limits, target);
            return builder.Add(each.Record);
        }

        void AddSource(SourceRecord each)
        {
            Measure(each.Record);
            Buffer(each.Record, position);
            if (Summarize(each) is not { } summary)
                return;
            if (error is null)
                sourceKeys.Add(new TreeEntry(each.Record.Key, (summary with { Position = position }).Encode()));
            else
                unsupported.Add(new TreeEntry(each.Record.Key, Encoding.UTF8.GetBytes(error)));
            position++;
        }

        void AddTarget(SourceRecord each)
        {
            if (Summarize(each) is { } summary)
                targetKeys.Add(new TreeEntry(each.Record.Key, (summary with { IsUnsupported = error is not null }).Encode()));
        }
    }

    /// <summary>Returns the missing, different, extra and unsupported keys. Call this method only once.</summary>
    public IEnumerable<(KeyStatus Status, byte[] Key, string Reason)> ReadFindings() =>
        _findings.Read().Chunk(3).Select(parts => ((KeyStatus)parts[0][0], parts[1], Encoding.UTF8.GetString(parts[2])));

    /// <summary>Performs the initial checks of <see cref="WriteAsync"/> without writing, and throws if one fails.</summary>
    public Task CheckTargetAsync(bool deletesExtraKeys)
    {
        CheckRights(deletesExtraKeys);
        return target.CheckEpochAsync(_highestEpoch);
    }

    /// <summary>Writes the keys that the comparison has selected, or all keys of the source if no comparison has run.</summary>
    /// <exception cref="FirecloudException">A key could not be read or written.</exception>
    public async Task WriteAsync(string stepName, bool deletesExtraKeys, IProgress<BulkProgress>? progress)
    {
        CheckRights(deletesExtraKeys);
        var bytes = 0L;
        var step = new ProgressStep(stepName, progress)
        {
            Total = SelectedKeys,
            GetFraction = () => _totalBytes == 0 ? 0 : (double)bytes / _totalBytes,
        };
        try
        {
            await target.RaiseEpochAsync(_highestEpoch).ConfigureAwait(false);
            await target.WriteAsync(ReadAndRaiseEpochAsync(), step).ConfigureAwait(false);
            if (!deletesExtraKeys)
                return;
            step = new ProgressStep("delete", progress) { Total = Count(KeyStatus.Extra) };
            await target.DeleteAsync(_extraKeys.Read(), step).ConfigureAwait(false);
        }
        catch (FirecloudException e) when (target.MayHaveChanged && !e.IsOutcomeUnknown)
        {
            throw new FirecloudOutcomeUnknownException(e.Message);
        }
        catch (IOException e) when (target.MayHaveChanged)
        {
            throw new FirecloudOutcomeUnknownException($"Reading the input failed: {e.Message}");
        }

        async IAsyncEnumerable<BackupRecord> ReadAndRaiseEpochAsync()
        {
            var records = _selected is null ? source.ReadAsync().Select(each => each.Record) : ReadSelected().ToAsyncEnumerable();
            await foreach (var record in records.ConfigureAwait(false))
            {
                if (record.Version.Ballot.Epoch > _highestEpoch)
                {
                    _highestEpoch = record.Version.Ballot.Epoch;
                    await target.RaiseEpochAsync(_highestEpoch).ConfigureAwait(false);
                }
                WrittenRecords++;
                bytes += record.Size;
                yield return record;
            }
        }
    }

    public void Dispose()
    {
        _records.Dispose();
        _findings.Dispose();
        _extraKeys.Dispose();
    }

    private void CheckRights(bool deletesExtraKeys)
    {
        if (_selected is null || SelectedKeys > 0 || (deletesExtraKeys && Count(KeyStatus.Extra) > 0))
            target.ThrowIfReadOnly();
    }

    private async Task ReadAsync(
        ITransferSource side,
        string stepName,
        IProgress<BulkProgress>? progress,
        Action<SourceRecord> add
    )
    {
        var step = new ProgressStep(stepName, progress) { GetFraction = () => side.Fraction };
        await foreach (var each in side.ReadAsync().ConfigureAwait(false))
        {
            stop.ThrowIfCancellationRequested();
            add(each);
            step.Add(each.Record.KeyCount, each.Record.Size);
        }
        step.Complete();
    }

    private void Measure(BackupRecord record)
    {
        _highestEpoch = Math.Max(_highestEpoch, record.Version.Ballot.Epoch);
        _totalBytes += record.Size;
    }

    private void Merge(EntrySorter sourceKeys, EntrySorter targetKeys, long nowMs)
    {
        using IEnumerator<TreeEntry> left = sourceKeys.Read().GetEnumerator(),
            right = targetKeys.Read().GetEnumerator();
        var hasLeft = left.MoveNext();
        var hasRight = right.MoveNext();
        while (hasLeft || hasRight)
        {
            stop.ThrowIfCancellationRequested();
            var order =
                !hasRight ? -1
                : !hasLeft ? 1
                : left.Current.Key.AsSpan().SequenceCompareTo(right.Current.Key);
            Classify(
                (order <= 0 ? left : right).Current.Key,
                order <= 0 ? KeySummary.Decode(left.Current) : null,
                order >= 0 ? KeySummary.Decode(right.Current) : null,
                nowMs
            );
            if (order <= 0)
                hasLeft = left.MoveNext();
            if (order >= 0)
                hasRight = right.MoveNext();
        }
    }

    // The two sides were read at different times, so a key that has expired since then counts as absent.
    private void Classify(ReadOnlySpan<byte> key, KeySummary? inSource, KeySummary? inTarget, long nowMs)
    {
        var isInTarget = inTarget?.IsLive(nowMs) == true;
        var difference = inSource is { } a && inTarget is { } b ? a.Compare(b) : "";
        if (difference is null)
        {
            _counts[(int)KeyStatus.Equal]++;
        }
        else if (inSource is { } summary && summary.IsLive(nowMs))
        {
            _selected![summary.Position] = !isInTarget || !target.KeepsExistingKeys;
            Report(isInTarget ? KeyStatus.Different : KeyStatus.Missing, key, isInTarget ? difference : "");
        }
        // Do not report an unsupported Redis key as extra. It could never be imported, so an export must not delete it.
        else if (isInTarget && inTarget is { IsUnsupported: false })
        {
            _extraKeys.Write(key);
            Report(KeyStatus.Extra, key, "");
        }
    }

    private void Report(KeyStatus status, ReadOnlySpan<byte> key, string reason)
    {
        _counts[(int)status]++;
        _findings.Write([(byte)status]);
        _findings.Write(key);
        _findings.Write(Encoding.UTF8.GetBytes(reason));
    }

    private void Buffer(BackupRecord record, int position)
    {
        var header = new Header(record.ExpiresAt, record.LeaseMs, record.Offset, record.Count, position, record.ValueKind);
        _records.Write(MemoryMarshal.AsBytes<Header>([header]));
        _records.Write(record.Key);
        _records.Write(record.Value);
    }

    private IEnumerable<BackupRecord> ReadSelected()
    {
        foreach (var parts in _records.Read().Chunk(3))
        {
            stop.ThrowIfCancellationRequested();
            var header = MemoryMarshal.Read<Header>(parts[0]);
            if (!_selected![header.Position])
                continue;
            yield return new BackupRecord(parts[1], parts[2], RecordVersion.None, header.ExpiresAt)
            {
                LeaseMs = header.LeaseMs,
                Offset = header.Offset,
                Count = header.Count,
                ValueKind = header.Kind,
            };
        }
    }

    private readonly record struct Header(long ExpiresAt, long LeaseMs, long Offset, long Count, int Position, ValueKind Kind);
}
