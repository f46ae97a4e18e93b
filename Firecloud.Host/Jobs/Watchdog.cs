using System.ComponentModel;
using System.Text;
using Firecloud.Common.Runtime;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Host.Jobs;

/// <summary>A shell process that kills a process group if this process dies abruptly, for example by SIGKILL.</summary>
/// <remarks>The shell reads a pipe that only this process can write to, so it sees end-of-file when this process dies.</remarks>
internal sealed class Watchdog : IDisposable
{
    private const string Script = """
        trap '' HUP INT QUIT TERM; exec >/dev/null 2>&1; read -r group || exit; read -r done || kill -s KILL -- "-$group"
        """;

    private readonly FileStream _pipe;

    private Watchdog(FileStream pipe) => _pipe = pipe;

    /// <summary>Starts the watchdog in its own process group. Returns null if the system has no shell.</summary>
    public static Watchdog? TryStart()
    {
        var ends = new int[2];
        if (Libc.pipe2(ends, Libc.CloseOnExec) != 0)
            return null;
        using var input = new SafeFileHandle(ends[0], ownsHandle: true);
        var pipe = new FileStream(new SafeFileHandle(ends[1], ownsHandle: true), FileAccess.Write, bufferSize: 0);
        try
        {
            _ = Launcher.StartScript(Script, ends[0]);
            return new Watchdog(pipe);
        }
        catch (Win32Exception)
        {
            pipe.Dispose();
            return null;
        }
    }

    /// <summary>Sets the process group that the watchdog kills if this process dies.</summary>
    public void Arm(int group) => WriteLine($"{group}");

    /// <summary>
    /// Notifies the watchdog that the process group has exited, so that the watchdog exits without killing any process.
    /// </summary>
    public void Disarm() => WriteLine("done");

    /// <summary>Stops the watchdog. If the watchdog is still armed, it kills the process group.</summary>
    public void Dispose() => _pipe.Dispose();

    private void WriteLine(string line)
    {
        try
        {
            _pipe.Write(Encoding.ASCII.GetBytes(line + '\n'));
        }
        catch (IOException)
        {
            // The watchdog process was killed. The error can be ignored, because this process still supervises the job.
        }
    }
}
