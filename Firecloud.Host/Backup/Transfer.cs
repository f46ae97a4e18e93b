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
    /// <summary>The reason in the finding of an extra key that must not be deleted.</summary>
    public const string ForeignReason = "The key is not known to come from this source.";

    /// <summary>The reason in the finding of a key that must not be replaced.</summary>
    public const string CollisionReason = "The target has a key of this name that is not known to come from this source.";

    // Up to this many keys are read from the target one by one, because a scan could take much longer.
    private const int MaxLookups = 10_000;

    // The lookups in flight must fit through a slow link before their timeout. The source's values suggest their size.
    private const int MaxLookupBytes = 256 << 10;

    private readonly Spool _records = new();
    private readonly Spool _findings = new();
    private readonly Spool _extraKeys = new();
    private readonly long[] _counts = new long[Enum.GetValues<KeyStatus>().Length];
    private readonly Dictionary<Key, string> _misreads = [];

    // One bit per source key, which is set if the key must be written. Null if no comparison has run.
    private BitArray? _selected;
    private uint _highestEpoch;
    private long _totalBytes;

    /// <summary>Gets the keys that earlier transfers have copied from the source, or null if that is not recorded.</summary>
    public CopiedKeys? Copied { get; init; }

    /// <summary>Gets the prefixes of the names of the extra keys that may be deleted although they were not copied.</summary>
    public IReadOnlyList<byte[]> DeletablePrefixes { get; init; } = [];

    /// <summary>Gets a value indicating whether the comparison must find the keys that only the target has.</summary>
    public bool FindsExtraKeys { get; init; } = true;

    /// <summary>Gets a value indicating whether a follower will also replace and delete the keys that are equal now.</summary>
    public bool IsFollowed { get; init; }

    /// <summary>Gets the number of records in the source.</summary>
    public long SourceRecords { get; private set; }

    /// <summary>Gets the number of extra keys that are never deleted, because they may belong to another application.</summary>
    public long ForeignKeys { get; private set; }

    /// <summary>Gets the number of keys that would replace one that the earlier transfers have not copied.</summary>
    public long CollidingKeys { get; private set; }

    /// <summary>Gets the number of extra keys that are not foreign.</summary>
    public long DeletableKeys => Count(KeyStatus.Extra) - ForeignKeys;

    /// <summary>Gets the number of keys that the comparison has selected for writing.</summary>
    public long SelectedKeys => Count(KeyStatus.Missing) + (target.KeepsExistingKeys ? 0 : Count(KeyStatus.Different));

    /// <summary>Returns the number of keys for which the comparison had the given result.</summary>
    public long Count(KeyStatus status) => _counts[(int)status];

    /// <summary>Buffers the source without comparing it, which selects all keys.</summary>
    public Task CheckAsync(IProgress<BulkProgress>? progress) =>
        ReadAsync(source, source.ReadAsync(), "check", progress, each => Buffer(each.Record, position: 0));

    /// <summary>Buffers the source, compares it with the target, and selects the keys to write.</summary>
    public async Task CompareAsync(SizeLimits limits, TimeProvider time, IProgress<BulkProgress>? progress)
    {
        using EntrySorter sourceKeys = new(),
            targetKeys = new(),
            unsupported = new();
        using var builder = new KeySummary.Builder();
        var position = 0;
        string? error = null;
        List<(Key Key, long Batch)>? lookups = FindsExtraKeys ? null : [];
        await ReadAsync(source, source.ReadAsync(), "check", progress, AddSource).ConfigureAwait(false);
        _selected = new BitArray(position);
        var stored = lookups is null ? target.ReadAsync() : LookUpAsync(lookups);
        await ReadAsync(target, stored, "compare", progress, AddTarget).ConfigureAwait(false);
        foreach (var (key, reason) in source.Misreads.Concat(target.Misreads))
            _misreads[key] = reason;
        foreach (var entry in unsupported.Read())
            Report(KeyStatus.Unsupported, entry.Key, Encoding.UTF8.GetString(entry.Value));
        Merge(sourceKeys, targetKeys, time.GetUtcNow().ToUnixTimeMilliseconds());
        foreach (var (key, reason) in _misreads)
            Report(KeyStatus.Different, key.Span, reason);

        KeySummary? Summarize(SourceRecord each)
        {
            error = (each.Record.Offset == 0 ? null : error) ?? each.GetError(limits, target);
            return builder.Add(each.Record);
        }

        void AddSource(SourceRecord each)
        {
            Buffer(each.Record, position);
            if (Summarize(each) is not { } summary)
                return;
            if (error is null)
                sourceKeys.Add(new TreeEntry(each.Record.Key, (summary with { Position = position }).Encode()));
            else
                unsupported.Add(new TreeEntry(each.Record.Key, Encoding.UTF8.GetBytes(error)));
            if (error is null)
                lookups?.Add((new Key(each.Record.Key), _totalBytes / MaxLookupBytes));
            if (++position > MaxLookups)
                lookups = null;
        }

        void AddTarget(SourceRecord each)
        {
            if (Summarize(each) is { } summary)
                targetKeys.Add(new TreeEntry(each.Record.Key, (summary with { IsUnsupported = error is not null }).Encode()));
        }
    }

    /// <summary>Returns the keys that are not equal, or that collide. Call this method only once.</summary>
    public IEnumerable<(KeyStatus Status, byte[] Key, string Reason)> ReadFindings() =>
        _findings.Read().Chunk(3).Select(parts => ((KeyStatus)parts[0][0], parts[1], Encoding.UTF8.GetString(parts[2])));

    /// <summary>Performs the initial checks of <see cref="WriteAsync"/> without writing, and throws if one fails.</summary>
    public Task CheckTargetAsync(bool deletesExtraKeys)
    {
        CheckRights(deletesExtraKeys);
        return target.CheckEpochAsync(_highestEpoch);
    }

    /// <summary>Writes the keys that <see cref="CompareAsync"/> or <see cref="CheckAsync"/> has selected.</summary>
    /// <exception cref="FirecloudException">A key could not be read or written.</exception>
    public async Task WriteAsync(string stepName, bool deletesExtraKeys, IProgress<BulkProgress>? progress)
    {
        CheckRights(deletesExtraKeys);
        Copied?.Save();
        var bytes = 0L;
        var step = new ProgressStep(stepName, progress)
        {
            Total = SelectedKeys,
            GetFraction = () => _totalBytes == 0 ? 0 : (double)bytes / _totalBytes,
        };
        try
        {
            await target.RaiseEpochAsync(_highestEpoch).ConfigureAwait(false);
            await target.WriteAsync(ReadAndMeasure().ToAsyncEnumerable(), step).ConfigureAwait(false);
            if (!deletesExtraKeys)
                return;
            step = new ProgressStep("delete", progress) { Total = DeletableKeys };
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
        finally
        {
            Copied?.Remove(target.KeptKeys);
        }

        IEnumerable<BackupRecord> ReadAndMeasure()
        {
            foreach (var record in ReadSelected())
            {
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
        if (_selected is null || SelectedKeys > 0 || (deletesExtraKeys && DeletableKeys > 0))
            target.ThrowIfReadOnly();
    }

    private async Task ReadAsync(
        ITransferSource side,
        IAsyncEnumerable<SourceRecord> records,
        string stepName,
        IProgress<BulkProgress>? progress,
        Action<SourceRecord> add
    )
    {
        var step = new ProgressStep(stepName, progress) { GetFraction = () => side.Fraction };
        await foreach (var each in records.ConfigureAwait(false))
        {
            stop.ThrowIfCancellationRequested();
            add(each);
            step.Add(each.Record.KeyCount, each.Record.Size);
        }
        step.Complete();
    }

    private IAsyncEnumerable<SourceRecord> LookUpAsync(List<(Key Key, long Batch)> lookups) =>
        lookups.GroupBy(each => each.Batch, each => each.Key).ToAsyncEnumerable().SelectMany(keys => target.ReadAsync([.. keys]));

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
        if (_misreads.Count > 0 && _misreads.Remove(new Key(key.ToArray()), out var misread))
            difference ??= misread;
        // Libraries give the same names, and often the same values, to the keys of different applications.
        var isForeign = isInTarget && inSource?.IsLive(nowMs) == true && Copied is not null && !MayChange(key);
        if (isForeign)
            Copied!.IsIncomplete = true;
        if (isForeign && (difference is null ? IsFollowed : Copied!.HasHistory && !target.KeepsExistingKeys))
        {
            CollidingKeys++;
            Report(difference is null ? KeyStatus.Equal : KeyStatus.Different, key, CollisionReason);
        }
        else if (difference is null)
        {
            if (MayChange(key))
                Copied?.Add(key);
            _counts[(int)KeyStatus.Equal]++;
        }
        else if (inSource is { } summary && summary.IsLive(nowMs))
        {
            Copied?.Add(key);
            _selected![summary.Position] = !isInTarget || !target.KeepsExistingKeys;
            Report(isInTarget ? KeyStatus.Different : KeyStatus.Missing, key, isInTarget ? difference : "");
        }
        // Do not report an unsupported Redis key as extra. It could never be imported, so an export must not delete it.
        else if (isInTarget && inTarget is { IsUnsupported: false })
        {
            ReportExtra(key.ToArray());
        }
    }

    private bool MayChange(ReadOnlySpan<byte> key)
    {
        foreach (var prefix in DeletablePrefixes)
        {
            if (DatabaseKeys.TrimPrefix(key).StartsWith(prefix))
                return true;
        }
        return Copied?.Contains(key) == true;
    }

    private void ReportExtra(byte[] key)
    {
        if (Copied?.Contains(key) == true)
            Copied.Add(key);
        var isDeletable = MayChange(key);
        if (isDeletable)
        {
            _extraKeys.Write(key);
        }
        else
        {
            ForeignKeys++;
            Copied?.OnForeignKey();
        }
        Report(KeyStatus.Extra, key, isDeletable ? "" : ForeignReason);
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
        _highestEpoch = Math.Max(_highestEpoch, record.Version.Ballot.Epoch);
        _totalBytes += record.Size;
        SourceRecords++;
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
            if (_selected?[header.Position] == false)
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
