using System.Diagnostics;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>Batches the appends of different entities into group commits. This class is thread-safe.</summary>
internal sealed class JournalWriter(IFirecloudClient client, PersistenceSettings settings)
{
    private const int MinGroupToLinger = 16;
    private const int MaxLingerMs = 10;

    private static readonly TimeSpan ProbePeriod = TimeSpan.FromMinutes(1);

    private readonly PersistenceKeys _keys = settings.Keys;
    private readonly Queue<Pending> _queue = [];
    private bool _isCommitting;
    private long _failedAt;

    // The batching delay before the next group commit, which ends early when the queue reaches QueueLength.
    private (TaskCompletionSource Filled, int QueueLength)? _linger;

    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Stores events. An entity may have only one append in flight.</summary>
    /// <exception cref="JournalConflictException">The entity's highest sequence number is not the expected one.</exception>
    /// <exception cref="FirecloudException">The append was refused, or its outcome could not be resolved.</exception>
    public async Task AppendAsync(Append append, FirecloudLimits limits, CancellationToken cancellationToken)
    {
        var mayBeStored = false;
        Head? conflict;
        try
        {
            conflict = await settings.RetryAsync(AttemptAsync, cancellationToken);
        }
        catch (FirecloudRefusedException e) when (mayBeStored)
        {
            throw CreateUnknown(e.Message, e);
        }
        if (conflict is null)
            return;
        if (mayBeStored && conflict.DeletedTo >= append.Highest)
            throw CreateUnknown("Another incarnation has deleted these sequence numbers.", null);
        throw new JournalConflictException(
            $"The events of '{append.PersistenceId}' were not written, because its highest sequence number is {conflict.Highest} "
                + $"instead of {append.Expected}. Another incarnation has written events, or a backup was restored. Restart the "
                + "actor, so that it recovers the stored history."
        );

        // Returns null if the events are stored, or the entity's head record on a conflict. The write is conditional on the
        // expected sequence number, so it is safe to retry after an unknown outcome.
        async Task<Head?> AttemptAsync()
        {
            try
            {
                // After a recent failure, check that the append's keys are readable before it joins a group commit. Otherwise,
                // one unavailable cell (replica group) would keep failing commits that also contain appends to healthy cells.
                if (Volatile.Read(ref _failedAt) is not 0 and var failedAt && Stopwatch.GetElapsedTime(failedAt) < ProbePeriod)
                {
                    var keys = append.Tags.Select(_keys.TagCounter).Append(_keys.Head(append.PersistenceId));
                    await client.GetManyAsync(keys, cancellationToken);
                }
                var head = await EnqueueAsync(append, limits);
                if (head.Highest == append.Expected)
                    return null;
                if (!mayBeStored)
                    return head;
                // Check whether an earlier attempt succeeded. The stored event contains the ID of the actor that wrote it.
                var lastKey = PersistenceKeys.At(_keys.Events(append.PersistenceId), append.Highest);
                if (await client.GetAsync(lastKey, cancellationToken) is { } last)
                    return last.Value.Span.StartsWith(append.Events[^1].Body) ? null : head;
                return Head.Decode(await client.GetAsync(_keys.Head(append.PersistenceId), cancellationToken));
            }
            catch (FirecloudException e)
            {
                mayBeStored |= e.IsOutcomeUnknown;
                Volatile.Write(ref _failedAt, Stopwatch.GetTimestamp());
                throw;
            }
        }

        FirecloudOutcomeUnknownException CreateUnknown(string reason, Exception? cause) =>
            new(
                $"The events of '{append.PersistenceId}' up to {append.Highest} may have been written. Restart the actor, so "
                    + $"that it recovers the stored history. The attempt to resolve the outcome failed: {reason}",
                cause
            );
    }

    private Task<Head> EnqueueAsync(Append append, FirecloudLimits limits)
    {
        var pending = new Pending(append);
        lock (_queue)
        {
            _queue.Enqueue(pending);
            if (_queue.Count >= _linger?.QueueLength)
                _linger.Value.Filled.TrySetResult();
            if (_isCommitting)
                return pending.Task;
            _isCommitting = true;
        }
        _ = DrainAsync(limits);
        return pending.Task;
    }

    private async Task DrainAsync(FirecloudLimits limits)
    {
        while (TakeGroup(limits) is { Count: > 0 } group)
        {
            var startedAt = Time.GetTimestamp();
            await CommitAsync(group);
            if (_linger?.Filled.Task is not { } filled)
                continue;
            var maxWait = TimeSpan.FromMilliseconds(Math.Clamp(Time.GetElapsedTime(startedAt).TotalMilliseconds, 1, MaxLingerMs));
            await filled.WaitAsync(maxWait, Time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Briefly delays the next group commit, because busy entities write again as soon as they have their results. The first of
    // them would otherwise start a transaction of its own, for which all others would wait.
    private void LingerAfter(int groupSize)
    {
        lock (_queue)
        {
            if (groupSize >= Math.Max(MinGroupToLinger, _queue.Count))
                _linger = (new(TaskCreationOptions.RunContinuationsAsynchronously), _queue.Count + groupSize);
        }
    }

    private List<Pending> TakeGroup(FirecloudLimits limits)
    {
        List<Pending> group = [];
        lock (_queue)
        {
            var size = default(WriteSize);
            while (_queue.TryPeek(out var next) && ((size += next.Append.Size).FitsGroup(limits) || group.Count == 0))
                group.Add(_queue.Dequeue());
            _isCommitting = group.Count > 0;
            _linger = null;
        }
        return group;
    }

    private async Task CommitAsync(List<Pending> group)
    {
        try
        {
            var appends = group.ConvertAll(pending => pending.Append);
            var heads = await client.TransactAsync(transaction => WriteAsync(transaction, appends));
            LingerAfter(group.Count);
            for (var i = 0; i < heads.Length; i++)
                group[i].SetResult(heads[i]);
        }
        catch (Exception e) when (PersistenceSettings.IsTransient(e))
        {
            // Also fail the queued appends so that they retry. Otherwise, each remaining group commit could wait for a full
            // timeout in turn.
            var refusal =
                e as FirecloudRefusedException
                ?? new(RefusalReason.Unavailable, "Firecloud did not respond to an earlier write. Nothing was written.", e);
            lock (_queue)
            {
                while (_queue.TryDequeue(out var waiting))
                    waiting.SetException(refusal);
            }
            group.ForEach(pending => pending.SetException(e));
        }
        catch (Exception) when (group.Count > 1)
        {
            // Nothing was written. Retry each half, because the cause, such as a corrupt record, may affect only one entity.
            await CommitAsync(group[..(group.Count / 2)]);
            await CommitAsync(group[(group.Count / 2)..]);
        }
        catch (Exception e)
        {
            group[0].SetException(e);
        }
    }

    // Writes each append whose expected sequence number matches the journal, and returns each entity's previous head record.
    private async Task<Head[]> WriteAsync(ITransaction transaction, List<Append> appends)
    {
        string[] tags = [.. appends.SelectMany(append => append.Tags).Distinct()];
        var keys = appends.Select(append => _keys.Head(append.PersistenceId)).Concat(tags.Select(_keys.TagCounter));
        var entries = await Task.WhenAll(keys.Select(key => transaction.GetAsync(key)));
        var heads = Array.ConvertAll(entries[..appends.Count], Head.Decode);
        var offsets = tags.Zip(entries[appends.Count..].Select(JournalStore.DecodeCounter)).ToDictionary();
        var accepted = appends.Zip(heads).Where(pair => pair.Second.Highest == pair.First.Expected).ToList();

        var index = tags.ToDictionary(tag => tag, _ => new List<EventPointer>());
        foreach (var (append, _) in accepted)
        {
            foreach (var each in append.Events)
            {
                foreach (var tag in each.Tags)
                    index[tag].Add(new(++offsets[tag], append.PersistenceId, each.SequenceNr));
            }
        }
        foreach (var (tag, pointers) in index.Where(pair => pair.Value.Count > 0))
        {
            transaction.Put(_keys.TagCounter(tag), $"{offsets[tag]}");
            transaction.Put(PersistenceKeys.At(_keys.TagIndex(tag), offsets[tag]), EventPointer.Encode(pointers));
        }
        foreach (var (append, head) in accepted)
        {
            var id = append.PersistenceId;
            var prefix = _keys.Events(append.PersistenceId);
            transaction.Put(_keys.Head(id), new Head(id, append.Highest, head.DeletedTo).Encode());
            foreach (var each in append.Events)
                transaction.Put(PersistenceKeys.At(prefix, each.SequenceNr), each.Encode(offsets));
        }
        return heads;
    }

    private sealed class Pending(Append append) : TaskCompletionSource<Head>(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public Append Append => append;
    }
}
