using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using CliWrap;

namespace Firecloud.TestSupport.Processes;

/// <summary>
/// A server that runs as a child process. All running servers are killed when the current process exits normally.
/// </summary>
internal sealed class ServerProcess : IAsyncDisposable
{
    private const int MaxLines = 100_000;
    private const int TailLineCount = 30;

    // The unit of CPU times in /proc (USER_HZ), which is the same on all supported Linux systems.
    private const double TicksPerSecond = 100;

    private static readonly TimeSpan ExitTimeout = TimeSpan.FromMinutes(1);
    private static readonly ConcurrentDictionary<ServerProcess, bool> Running = [];
    private static readonly List<PosixSignalRegistration> Signals = [];

    static ServerProcess() => AppDomain.CurrentDomain.ProcessExit += (_, _) => CleanUpAll();

    private readonly Queue<string> _lines = [];
    private Process? _process;

    private ServerProcess(ProcessStartInfo info)
    {
        var log = PipeTarget.ToDelegate(AppendLogLine, Encoding.UTF8);
        var execution = Command.Execute(info, PipeSource.Null, log, log, process => _process = process);
        Id = execution.ProcessId;
        Exited = execution.Task;
        Running.TryAdd(this, true);
        _ = Exited.ContinueWith(exited => Running.TryRemove(this, out _), TaskScheduler.Default);
    }

    /// <summary>
    /// Occurs when the current process exits, before the servers are killed and the temporary directories are deleted.
    /// </summary>
    public static event Action? CleaningUp;

    public int Id { get; }

    /// <summary>Gets a task that completes when the process has exited and all its output is in <see cref="Log"/>.</summary>
    public Task<CommandResult> Exited { get; }

    public bool IsRunning => !Exited.IsCompleted;

    /// <summary>Gets the last 100,000 lines of the server's output.</summary>
    public string Log
    {
        get
        {
            lock (_lines)
                return string.Join('\n', _lines);
        }
    }

    /// <summary>Gets the last 30 lines of the server's output.</summary>
    public string LogTail
    {
        get
        {
            lock (_lines)
                return string.Join('\n', _lines.TakeLast(TailLineCount));
        }
    }

    /// <summary>Gets the user and system CPU time of the process in seconds, with a resolution of 10 ms.</summary>
    public double CpuSeconds => ParseCpuSeconds(File.ReadAllText($"/proc/{Id}/stat"));

    /// <summary>Gets the resident set size of the process in bytes, including shared memory.</summary>
    public long ResidentBytes => ReadStatusBytes("VmRSS:");

    /// <summary>Gets the highest <see cref="ResidentBytes"/> since the start or <see cref="ResetPeakResidentBytes"/>.</summary>
    public long PeakResidentBytes => ReadStatusBytes("VmHWM:");

    /// <summary>Gets <see cref="PeakResidentBytes"/> without the current pages of files, which a container can evict.</summary>
    public long PeakAnonymousBytes => PeakResidentBytes - ReadStatusBytes("RssFile:");

    /// <summary>Sets <see cref="PeakResidentBytes"/> to the current resident set size. See proc_pid_clear_refs(5).</summary>
    public void ResetPeakResidentBytes() => File.WriteAllText($"/proc/{Id}/clear_refs", "5");

    /// <summary>Starts Firecloud.Host with the given arguments.</summary>
    public static ServerProcess StartHost(params string[] arguments) => Start(Command.Host(arguments));

    /// <summary>Starts a program as a server process.</summary>
    /// <param name="info">The command to start, as created by <see cref="Command.Program"/>.</param>
    /// <exception cref="SetupException">The program is not installed.</exception>
    public static ServerProcess Start(ProcessStartInfo info) => new(info);

    /// <summary>Makes SIGINT, SIGTERM and SIGHUP exit the current process normally, so that the servers are killed too.</summary>
    public static void KillAllOnSignals()
    {
        foreach (var signal in (PosixSignal[])[PosixSignal.SIGINT, PosixSignal.SIGTERM, PosixSignal.SIGHUP])
        {
            Signals.Add(PosixSignalRegistration.Create(signal, context =>
                {
                    context.Cancel = true;
                    Environment.Exit(130);
                }));
        }
    }

    /// <summary>Pauses the given servers with SIGSTOP, or resumes them with SIGCONT.</summary>
    public static async Task PauseAsync(IReadOnlyCollection<ServerProcess> servers, bool pause)
    {
        if (servers.Count == 0)
            return;
        string[] ids = [.. servers.Select(s => s.Id.ToString(CultureInfo.InvariantCulture))];
        await Command.RunAsync(Command.Kill([pause ? "-STOP" : "-CONT", .. ids]));
    }

    /// <summary>Returns the CPU time of the running threads that have the given name, in seconds.</summary>
    public double GetThreadCpuSeconds(string name) =>
        Directory
            .GetDirectories($"/proc/{Id}/task")
            .Sum(thread =>
            {
                try
                {
                    var stat = File.ReadAllText($"{thread}/stat");
                    return stat.Contains($"({name})", StringComparison.Ordinal) ? ParseCpuSeconds(stat) : 0;
                }
                catch (IOException)
                {
                    return 0; // The thread has exited.
                }
            });

    /// <summary>Removes and returns the lines of <see cref="Log"/>.</summary>
    public string[] DrainLog()
    {
        lock (_lines)
        {
            var lines = _lines.ToArray();
            _lines.Clear();
            return lines;
        }
    }

    /// <summary>Kills the server with SIGKILL and waits until it has exited.</summary>
    public async Task KillAsync()
    {
        Kill();
        await WaitForExitAsync();
    }

    /// <summary>Waits until the server has exited.</summary>
    /// <exception cref="TimeoutException">The server did not exit within one minute.</exception>
    public Task WaitForExitAsync() => Exited.WaitAsync(ExitTimeout);

    /// <summary>Sends SIGTERM to the server and waits until it has exited.</summary>
    /// <returns>The exit code and the time that the server took to exit.</returns>
    public Task<(int ExitCode, TimeSpan Elapsed)> TerminateAsync() => SignalAndWaitAsync("TERM");

    /// <summary>Sends a signal, named without the SIG prefix, and waits until the server has exited.</summary>
    public async Task<(int ExitCode, TimeSpan Elapsed)> SignalAndWaitAsync(string signal)
    {
        var clock = Stopwatch.StartNew();
        await Command.RunAsync(Command.Kill($"-{signal}", Id.ToString(CultureInfo.InvariantCulture)));
        var result = await Exited.WaitAsync(ExitTimeout);
        return (result.ExitCode, clock.Elapsed);
    }

    public async ValueTask DisposeAsync() => await KillAsync();

    // Kills the process directly. CliWrap's cancellation first scans for child processes, which is too slow to crash several
    // nodes at the same moment.
    private void Kill()
    {
        try
        {
            if (IsRunning)
                _process!.Kill();
        }
        catch (InvalidOperationException)
        {
            // The process has already exited.
        }
    }

    private static void CleanUpAll()
    {
        CleaningUp?.Invoke();
        var servers = Running.Keys;
        foreach (var server in servers)
            server.Kill();
        Task.WaitAll([.. servers.Select(server => server.Exited)], TimeSpan.FromSeconds(10));
        WorkDirectory.RemoveAll();
    }

    private static double ParseCpuSeconds(string stat)
    {
        // Skip the process name, which may contain spaces and parentheses.
        var fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
        return (ParseNumber(fields[11]) + ParseNumber(fields[12])) / TicksPerSecond;
    }

    private long ReadStatusBytes(string name)
    {
        var line = File.ReadLines($"/proc/{Id}/status").First(l => l.StartsWith(name, StringComparison.Ordinal));
        return 1024 * ParseNumber(line.Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries)[1]);
    }

    private static long ParseNumber(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    private void AppendLogLine(string line)
    {
        lock (_lines)
        {
            if (_lines.Count == MaxLines)
                _lines.Dequeue();
            _lines.Enqueue(line);
        }
    }
}
