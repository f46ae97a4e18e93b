namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Runs a long Lua library function in time slices. The function runs on a dedicated thread, which preserves its call stack
/// between slices. That thread runs only while a caller is blocked in <see cref="TryComplete"/>.
/// </summary>
internal sealed class LongCall : IDisposable
{
    private const int StackBytes = 4 << 20;

    private readonly SemaphoreSlim _resumed = new(0);
    private readonly SemaphoreSlim _paused = new(0);
    private bool _isCancelled;
    private bool _isDone;

    /// <param name="function">The function to run. It must not throw.</param>
    public LongCall(Action function) => new Thread(() => Run(function), StackBytes) { IsBackground = true }.UnsafeStart();

    /// <summary>Runs the function until it returns or calls <see cref="Pause"/>. Returns true if it has returned.</summary>
    public bool TryComplete()
    {
        _resumed.Release();
        _paused.Wait();
        return _isDone;
    }

    /// <exception cref="OperationCanceledException">The call has been disposed.</exception>
    public void Pause()
    {
        _paused.Release();
        _resumed.Wait();
        if (_isCancelled)
            throw new OperationCanceledException();
    }

    public void Dispose()
    {
        _isCancelled = true;
        while (!_isDone)
            TryComplete();
        _resumed.Dispose();
        _paused.Dispose();
    }

    private void Run(Action function)
    {
        _resumed.Wait();
        if (!_isCancelled)
            function();
        _isDone = true;
        _paused.Release();
    }
}
