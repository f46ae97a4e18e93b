namespace Firecloud.Persistence;

/// <summary>
/// Runs the operations of each entity one at a time, because a restarted actor can begin its recovery while the writes of its
/// predecessor are still in flight. This class is thread-safe.
/// </summary>
internal sealed class EntityQueues
{
    // The last operation of each entity that has operations in flight.
    private readonly Dictionary<string, Task> _lastOperations = [];

    public async Task<T> RunInOrderAsync<T>(string persistenceId, Func<Task<T>> operation)
    {
        var completion = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Task previous;
        lock (_lastOperations)
        {
            previous = _lastOperations.GetValueOrDefault(persistenceId, Task.CompletedTask);
            _lastOperations[persistenceId] = completion.Task;
        }
        try
        {
            await previous;
            return await operation();
        }
        finally
        {
            lock (_lastOperations)
            {
                if (_lastOperations[persistenceId] == completion.Task)
                    _lastOperations.Remove(persistenceId);
            }
            completion.SetResult();
        }
    }
}
