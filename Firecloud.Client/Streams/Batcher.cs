namespace Firecloud.Client.Streams;

/// <summary>Combines the calls that arrive while a batch is running into the next batch. This class is thread-safe.</summary>
/// <param name="run">Executes a batch, and returns one result for each item.</param>
internal sealed class Batcher<TItem, TResult>(Func<TItem[], Task<TResult[]>> run)
{
    private const int MaxItems = 1024;

    private readonly LinkedList<(TItem Item, TaskCompletionSource<TResult> Result)> _waiting = [];
    private bool _isRunning;

    /// <summary>Adds an item to the next batch. Cancellation has no effect after that batch has started.</summary>
    public async Task<TResult> RunAsync(TItem item, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        var result = new TaskCompletionSource<TResult>(TaskCreationOptions.RunContinuationsAsynchronously);
        LinkedListNode<(TItem, TaskCompletionSource<TResult>)> node = new((item, result));
        bool wasRunning;
        lock (_waiting)
        {
            _waiting.AddLast(node);
            wasRunning = _isRunning;
            _isRunning = true;
        }
        if (!wasRunning)
            _ = RunBatchesAsync();
        using (token.Register(Cancel))
            return await result.Task.ConfigureAwait(false);

        void Cancel()
        {
            lock (_waiting)
            {
                if (node.List is null)
                    return;
                _waiting.Remove(node);
            }
            result.SetCanceled(token);
        }
    }

    private async Task RunBatchesAsync()
    {
        // The callers that another batch has just woken together should also join the next one together.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        while (TakeBatch() is [_, ..] batch)
        {
            try
            {
                var results = await run(Array.ConvertAll(batch, call => call.Item)).ConfigureAwait(false);
                for (var i = 0; i < batch.Length; i++)
                    batch[i].Result.SetResult(results[i]);
            }
            catch (Exception e)
            {
                Array.ForEach(batch, call => call.Result.TrySetException(e));
            }
        }
    }

    private (TItem Item, TaskCompletionSource<TResult> Result)[] TakeBatch()
    {
        lock (_waiting)
        {
            var batch = _waiting.Take(MaxItems).ToArray();
            for (var i = 0; i < batch.Length; i++)
                _waiting.RemoveFirst();
            _isRunning = batch.Length > 0;
            return batch;
        }
    }
}
