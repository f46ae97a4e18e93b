using System.Text;
using Firecloud.Server.Resp.Commands;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Detects HTTP requests on the Redis port to prevent cross-protocol scripting. A web page can make a browser send a request to a
/// local port, and the request body would then run as Redis commands. Redis also closes such connections when it sees POST or
/// Host:.
/// </summary>
internal static class HttpGuard
{
    /// <summary>
    /// Returns true if the command looks like a line of an HTTP request: <c>POST …</c>, <c>Host: …</c> or <c>METHOD path
    /// HTTP/1.1</c>. A valid Redis command that happens to end in <c>HTTP/1.1</c> is not treated as HTTP.
    /// </summary>
    /// <param name="arguments">The command name followed by its arguments.</param>
    public static bool IsHttp(byte[][] arguments)
    {
        var name = arguments[0];
        if (name.Length == 4 && Ascii.EqualsIgnoreCase(name, "POST"u8))
            return true;
        if (name.Length == 5 && Ascii.EqualsIgnoreCase(name, "Host:"u8))
            return true;
        return arguments.Length == 3
            && arguments[2].AsSpan().StartsWith("HTTP/1."u8)
            && CommandTable.Find(name)?.AcceptsArgumentCount(3) != true;
    }
}
