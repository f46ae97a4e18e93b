using System.Text;
using Firecloud.Host.Jobs;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Host.Commands;

/// <summary>Provides a standard output stream that throws on a broken pipe, unlike the default console stream.</summary>
internal static class StandardOutput
{
    private static Stream? _stream;

    /// <summary>Gets the unbuffered standard output stream.</summary>
    public static Stream Stream => _stream ??= Open();

    /// <summary>Redirects <see cref="Console.Out"/> to <see cref="Stream"/>.</summary>
    public static void RedirectConsole() =>
        Console.SetOut(new StreamWriter(Stream, new UTF8Encoding(false)) { AutoFlush = true });

    /// <summary>Writes raw bytes to standard output.</summary>
    /// <exception cref="IOException">The output device is full, or the reader has closed the pipe.</exception>
    public static void Write(ReadOnlySpan<byte> bytes) => Stream.Write(bytes);

    /// <summary>Calls an action when the reader closes the output, even if nothing is being written.</summary>
    public static void OnClosed(Action action)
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
        // The console stream of .NET silently ignores a broken pipe, so open the file descriptor directly, except on Windows.
        if (OperatingSystem.IsWindows())
            return Console.OpenStandardOutput();
        try
        {
            var output = new FileStream(new SafeFileHandle(1, ownsHandle: false), FileAccess.Write, bufferSize: 0);
            // Use the console stream for a regular file. A FileStream tracks its own position, so it would overwrite data that
            // others write to the same file (2>&1).
            return output.CanSeek ? Console.OpenStandardOutput() : output;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            // Standard output is closed, or FileStream does not support its file type.
            return Console.OpenStandardOutput();
        }
    }
}

/// <summary>Thrown when the result of a command cannot be written to standard output.</summary>
internal sealed class OutputFailedException(string message, Exception cause) : IOException(message, cause);
