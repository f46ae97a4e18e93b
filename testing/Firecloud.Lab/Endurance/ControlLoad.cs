using System.Diagnostics;

namespace Firecloud.Lab.Endurance;

/// <summary>Times a fixed computation, which shows the speed that the machine has at the moment.</summary>
internal sealed class ControlLoad
{
    // A run is so short that the nodes rarely preempt it. Their own load therefore does not raise the median.
    private const int Runs = 21;
    private const int NumbersPerRun = 8192;

    // The numbers exceed the caches of a core, because other machines on the host also compete for memory.
    private readonly int[] _numbers = new int[4 << 20];
    private readonly int[] _sample = new int[NumbersPerRun];
    private readonly Random _random = new(1);

    public ControlLoad()
    {
        for (var i = 0; i < _numbers.Length; i++)
            _numbers[i] = _random.Next();
    }

    public double MeasureMs() => Enumerable.Range(0, Runs).Select(_ => RunMs()).Order().ElementAt(Runs / 2);

    private double RunMs()
    {
        var start = Stopwatch.GetTimestamp();
        _random.GetItems<int>(_numbers, _sample);
        Array.Sort(_sample);
        return Stopwatch.GetElapsedTime(start).TotalMilliseconds;
    }
}
