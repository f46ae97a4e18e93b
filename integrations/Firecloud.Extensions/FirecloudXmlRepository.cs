// Stores the ASP.NET Core Data Protection key ring as one XML document in a single Firecloud value, which each change replaces
// atomically.
//
// An application instance that finds no key creates one. If many instances start concurrently, each could create its own key and
// temporarily be unable to decrypt the data of the others. A new key is therefore stored only if no other key has been added
// since this instance last read the key ring. Data Protection reads the key ring again after creating a key, and uses the key
// that it finds.
//
// Microsoft's Redis package stores the key ring as a list of XML elements. Such a list is read as it is, and the first change
// copies its elements into the document.
using System.Xml.Linq;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Microsoft.AspNetCore.DataProtection.Repositories;

namespace Firecloud.Extensions;

internal sealed class FirecloudXmlRepository(IFirecloudClient client, string name) : IXmlRepository
{
    public const string DefaultName = "data-protection";

    private const string RedisDefaultName = "DataProtection-Keys";

    private volatile HashSet<string>? _knownIds;

    public IReadOnlyCollection<XElement> GetAllElements() => BlockingCaller.Run(ReadAsync);

    public void StoreElement(XElement element, string friendlyName) => BlockingCaller.Run(() => StoreAsync(element));

    private async Task<List<XElement>> ReadAsync()
    {
        var (elements, _) = await ReadRingAsync().ConfigureAwait(false);
        _knownIds = [.. elements.Select(GetId)];
        return elements;
    }

    private async Task StoreAsync(XElement element)
    {
        if (_knownIds is null)
            await ReadAsync().ConfigureAwait(false);
        while (true)
        {
            var (elements, version) = await ReadRingAsync().ConfigureAwait(false);
            var hasNewerKey = IsKey(element) && elements.Any(e => IsKey(e) && !_knownIds!.Contains(GetId(e)));
            if (hasNewerKey)
                return;
            var document = new XElement("elements", elements, element).ToString(SaveOptions.DisableFormatting);
            if ((await client.CompareAndSetAsync(name, version, document).ConfigureAwait(false)).Swapped)
                return;
        }
    }

    private async Task<(List<XElement> Elements, EntryVersion Version)> ReadRingAsync()
    {
        var entry = await client.GetAsync(name).ConfigureAwait(false);
        if (entry is null)
            return (name == DefaultName ? await ReadRedisDefaultAsync().ConfigureAwait(false) : [], EntryVersion.None);
        if (entry.Type != EntryType.List)
            return ([.. XElement.Parse(entry.Text).Elements()], entry.Version);
        try
        {
            return (await ReadListAsync(name).ConfigureAwait(false), entry.Version);
        }
        catch (FirecloudRefusedException e) when (e.Reason == RefusalReason.WrongType)
        {
            return await ReadRingAsync().ConfigureAwait(false); // Another instance has replaced the list with a document.
        }
    }

    private async Task<List<XElement>> ReadRedisDefaultAsync()
    {
        try
        {
            return await ReadListAsync(RedisDefaultName).ConfigureAwait(false);
        }
        catch (FirecloudRefusedException e) when (e.Reason is RefusalReason.PermissionDenied or RefusalReason.WrongType)
        {
            return []; // The key does not belong to this application.
        }
    }

    private async Task<List<XElement>> ReadListAsync(string key) =>
        await client.ElementsAsync(key).Select(element => XElement.Parse(element.Value.Text)).ToListAsync().ConfigureAwait(false);

    private static bool IsKey(XElement element) => element.Name.LocalName == "key";

    private static string GetId(XElement element) => (string?)element.Attribute("id") ?? "";
}
