// ReceiveLane.cs - actors that run on the thread that receives datagrams. What a pass of that thread brought for them they handle
// at its end, and what they then send leaves together with the acknowledgements: no other thread is woken on the way from a
// question to its answer.
//
// THREADS  each lane is one thread's. An actor that hears from within the process runs on the thread pool; that thread is a lane
//          meanwhile, for the actors that it tells something.
using System.Diagnostics;
using Akka.Dispatch;
using Firecloud.Transport.Links;

namespace Firecloud.Transport.Lanes;

/// <summary>The work of one pass.</summary>
internal sealed class ReceiveLane
{
    /// <summary>How long the thread may be away from its datagrams; the thread pool takes what is left.</summary>
    public static readonly TimeSpan Most = TimeSpan.FromMilliseconds(1);

    [ThreadStatic]
    private static ReceiveLane? _current;

    [ThreadStatic]
    private static ReceiveLane? _ofPool;

    private readonly Queue<IRunnable> _work = new();
    private readonly List<SendPump> _pumps = [];

    /// <summary>For tests: another time than <see cref="Most"/>.</summary>
    public TimeSpan Limit { get; init; } = Most;

    /// <summary>The calling thread has other work waiting, and must not be held up.</summary>
    public static bool IsHere => _current is not null;

    /// <summary>The calling thread is one that receives, from now on.</summary>
    public void Enter() => _current = this;

    /// <summary>Keeps work for the end of the pass.</summary>
    /// <returns>False on any other thread.</returns>
    public static bool TryAdd(IRunnable work)
    {
        if (_current is not { } lane)
            return false;
        lane._work.Enqueue(work);
        return true;
    }

    /// <summary>Runs work on the thread pool, as a pass of its own.</summary>
    public static void BeginOnPool(IRunnable work) => ThreadPool.UnsafeQueueUserWorkItem(RunOnPool, work, preferLocal: false);

    /// <summary>Sends at the end of the pass.</summary>
    /// <returns>False on any other thread.</returns>
    public static bool TryDefer(SendPump pump)
    {
        if (_current is not { } lane || lane == _ofPool) // that one has no acknowledgements to send along
            return false;
        if (!lane._pumps.Contains(pump))
            lane._pumps.Add(pump);
        return true;
    }

    /// <summary>Ends the pass.</summary>
    public void Run()
    {
        var began = _work.Count == 0 ? 0 : Stopwatch.GetTimestamp();
        while (_work.TryDequeue(out var work))
        {
            work.Run();
            if (_work.Count > 0 && Stopwatch.GetElapsedTime(began) > Limit)
                HandOver();
        }
        for (var i = 0; i < _pumps.Count; i++)
            _pumps[i].RequestNow(inline: true);
        _pumps.Clear();
        HandOver(); // sending may have ended a session, and its actors are told
    }

    private static void RunOnPool(IRunnable work)
    {
        var lane = _current = _ofPool ??= new ReceiveLane();
        try
        {
            lane._work.Enqueue(work);
            lane.Run();
        }
        finally
        {
            _current = null;
        }
    }

    private void HandOver()
    {
        while (_work.TryDequeue(out var work))
            ThreadPool.UnsafeQueueUserWorkItem(work, preferLocal: false);
    }
}
