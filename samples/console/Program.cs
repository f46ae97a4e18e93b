using Firecloud.Client;

await using var store = await FirecloudClient.ConnectAsync(args is [var connectionString] ? connectionString : "127.0.0.1:8808");
await store.PutAsync("greeting", "hello", Expiry.After(TimeSpan.FromHours(1)));
Console.WriteLine((await store.GetAsync("greeting"))?.Text);
Console.WriteLine($"run {await store.IncrementAsync("runs")}");
await using (var held = await store.LockAsync("report"))
    Console.WriteLine($"acquired the lock with fencing token {held.FencingToken}");
await foreach (var key in store.KeysAsync("gre"))
    Console.WriteLine($"found key {key}");
