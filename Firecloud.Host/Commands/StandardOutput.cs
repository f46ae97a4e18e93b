using System.Text;
using Firecloud.Host.Jobs;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Host.Commands;

/// <summary>The standard output of a command, which fails when nobody reads it any more.</summary>
internal static class StandardOutput
{
    private static Stream? _stream;

    /// <summary>For bytes. Nothing is kept back in it.</summary>
    public static Stream Stream => _stream ??= Open();

    /// <summary>Console.Write and its like write to it from now on.</summary>
    public static void Use() => Console.SetOut(new StreamWriter(Stream, new UTF8Encoding(false)) { AutoFlush = true });

    /// <summary>Writes bytes as they are.</summary>
    /// <exception cref="IOException">It is full, or nobody reads it any more.</exception>
    public static void Write(ReadOnlySpan<byte> bytes) => Stream.Write(bytes);

    /// <summary>Calls an action when the reader closes the output, even if nothing is being written.</summary>
    public static void WhenClosed(Action action)
    {
        if (!OperatingSystem.IsLinux())
            return;
        new Thread(Wait) { IsBackground = true, Name = "stdout" }.Start();

        void Wait()
        {
            // Block until the reader closes the output. With no events requested, poll reports only errors and hangups. It
            // returns -1 when a signal interrupts it, in which case the call is repeated.
            var request = new Libc.PollRequest(Descriptor: 1, Requested: 0, Returned: 0);
            while (Libc.poll(ref request, 1, Timeout.Infinite) < 0) { }
            action();
        }
    }

    private static Stream Open()
    {
        // .NET's own takes a pipe without a reader for one that has read everything.
        if (OperatingSystem.IsWindows())
            return Console.OpenStandardOutput();
        try
        {
            var output = new FileStream(new SafeFileHandle(1, ownsHandle: false), FileAccess.Write, bufferSize: 0);
            // In a file it would write at places of its own, over what others write there (2>&1).
            return output.CanSeek ? Console.OpenStandardOutput() : output;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return Console.OpenStandardOutput(); // closed, or a kind that FileStream does not know
        }
    }
}

/// <summary>An answer could not be written to the standard output.</summary>
internal sealed class NotPrintedException(string message, Exception cause) : IOException(message, cause);
