using System.Text;
using Firecloud.Actors.Settings;

namespace Firecloud.Bench.Stores;

/// <summary>A user of a benchmarked cluster.</summary>
/// <param name="Name">The user name.</param>
/// <param name="Rights">The access level, followed by any key prefixes.</param>
internal sealed record User(string Name, string Rights)
{
    public static readonly User Admin = new("admin", "admin");
    public static readonly User Writer = new("writer", "write app:");
    public static readonly User Reader = new("reader", "read");
    public static readonly User Victim = new("victim", "write");
    public static readonly User Application = new("application", "write");

    public static readonly User[] All = [Admin, Writer, Reader, Victim];

    public string Password => $"password-of-{Name}";

    public string[] AuthCommand => ["AUTH", Name, Password];

    public string[] RedisBenchmarkOptions => ["--user", Name, "-a", Password];

    /// <summary>Gets the value of the HTTP Authorization header.</summary>
    public string Authorization => "Basic " + Convert.ToBase64String(Encoding.UTF8.GetBytes($"{Name}:{Password}"));

    /// <summary>Returns the HOCON that defines the given users.</summary>
    public static string FormatSetting(IEnumerable<User> users)
    {
        var entries = users.Select(user => $"\"{user.Name} {PasswordHash.Create(user.Password)} {user.Rights}\"");
        return $"firecloud.security.users = [{string.Join(", ", entries)}]";
    }
}
