// Each iteration reads once from every readable socket, which parses the commands and submits them to the coordinator. The loop
// then runs the coordinator, so that the commands of all these connections form one batch. Finally, it writes the responses that
// have become ready since the previous iteration. Under load, the thread rarely sleeps, and the state of a connection stays in
// the cache of one core.
//
// Every step delays all other connections of the loop, so a connection moves to the thread pool for anything but small commands.
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net.Sockets;
using Firecloud.Common.Dispatching;

namespace Firecloud.Server.Resp.Sockets;

/// <summary>Serves many connections on one thread, and runs the work that other threads schedule on that thread.</summary>
internal sealed class EventLoop : PipeScheduler, IAsyncDisposable
{
    private readonly Epoll _epoll = new();
    private readonly ConcurrentDictionary<int, Action> _readersById = new();
    private readonly TaskCompletionSource _stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Lock _gate = new();
    private List<(Action<object?> Action, object? State)> _scheduled = [];
    private List<(Action<object?> Action, object? State)> _running = [];
    private int _lastId;
    private bool _isWaiting;
    private bool _isStopping;

    public EventLoop() => new Thread(Run) { IsBackground = true, Name = "firecloud-resp" }.UnsafeStart();

    /// <summary>Calls a handler on the loop's thread for as long as a socket is readable.</summary>
    /// <returns>The ID to pass to <see cref="Unwatch"/>.</returns>
    /// <exception cref="IOException">The kernel cannot watch more sockets.</exception>
    public int Watch(Socket socket, Action onReadable)
    {
        int id;
        do id = Interlocked.Increment(ref _lastId);
        while (id == 0 || !_readersById.TryAdd(id, onReadable));
        try
        {
            _epoll.Add(socket.SafeHandle, id);
            return id;
        }
        catch
        {
            _readersById.TryRemove(id, out _);
            throw;
        }
    }

    /// <summary>Stops watching a socket. Call this method on the loop's thread, before the socket is closed.</summary>
    public void Unwatch(Socket socket, int id)
    {
        if (_readersById.TryRemove(id, out _) && !_stopped.Task.IsCompleted)
            _epoll.Remove(socket.SafeHandle);
    }

    /// <summary>Runs an action on the loop's thread, or on the thread pool after the loop has stopped.</summary>
    /// <param name="action">The action, which must neither block nor throw.</param>
    /// <param name="state">The argument of the action.</param>
    public override void Schedule(Action<object?> action, object? state)
    {
        lock (_gate)
        {
            if (_isStopping)
            {
                _ = _stopped.Task.ContinueWith(_ => action(state), TaskScheduler.Default);
                return;
            }
            _scheduled.Add((action, state));
            if (_isWaiting)
                _epoll.Interrupt();
            _isWaiting = false;
        }
    }

    /// <summary>Runs the actions that are already scheduled, and stops the thread.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            if (!_isStopping)
                _epoll.Interrupt();
            _isStopping = true;
        }
        await _stopped.Task;
    }

    private void Run()
    {
        var actors = new InlineWorkQueue();
        actors.BindToCurrentThread();
        for (var isLastIteration = false; !isLastIteration; )
        {
            ReadSockets();
            actors.Run();
            lock (_gate)
            {
                (_running, _scheduled) = (_scheduled, _running);
                isLastIteration = _isStopping;
            }
            foreach (var (action, state) in _running)
                action(state);
            _running.Clear();
            actors.Run();
        }
        _epoll.Dispose();
        _stopped.SetResult();
    }

    private void ReadSockets()
    {
        bool mayBlock;
        lock (_gate)
        {
            _isWaiting = _scheduled.Count == 0 && !_isStopping;
            mayBlock = _isWaiting;
        }
        var readableIds = _epoll.Wait(mayBlock);
        Volatile.Write(ref _isWaiting, false);
        foreach (var id in readableIds)
        {
            if (_readersById.TryGetValue(id, out var onReadable))
                onReadable();
        }
    }
}
